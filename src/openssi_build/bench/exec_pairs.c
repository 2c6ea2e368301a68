/* exec_pairs FUNCTION TIMES PROGRAM [WORD...], with a library preloaded: print how many microseconds more it takes to run PROGRAM by
 * the library's FUNCTION (execve, execvp, posix_spawn) than by the C library's own. It is the median over pairs of runs, each from
 * before fork() until the program has ended: most of the cost is page faults in the child. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <gnu/lib-names.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

static long run(const char *name, void *function, char **argv) {
    int spawns = !strcmp(name, "posix_spawn"), searches = !strcmp(name, "execvp"), status;
    const char *searched = basename(argv[0]);
    struct timespec start, end;
    clock_gettime(CLOCK_MONOTONIC, &start);
    if (spawns)
        ((typeof(posix_spawn) *)function)(0, argv[0], 0, 0, argv, environ);
    else if (!fork())
        _exit(searches ? ((typeof(execvp) *)function)(searched, argv) : ((typeof(execve) *)function)(argv[0], argv, environ));
    if (wait(&status) < 0 || status) exit(1);
    clock_gettime(CLOCK_MONOTONIC, &end);
    return (end.tv_sec - start.tv_sec) * 1000000000L + end.tv_nsec - start.tv_nsec;
}

static int compare(const void *one, const void *other) { return (*(long *)one > *(long *)other) - (*(long *)one < *(long *)other); }

int main(int argc, char **argv) {
    if (argc < 4) return 2;
    void *ours = dlsym(RTLD_DEFAULT, argv[1]), *theirs = dlsym(dlopen(LIBC_SO, RTLD_NOW), argv[1]);
    int times = atoi(argv[2]);
    long more[times];
    if (ours == theirs) return 2;
    for (int i = 0; i < times; i++) more[i] = run(argv[1], ours, argv + 3) - run(argv[1], theirs, argv + 3);
    qsort(more, times, sizeof *more, compare);
    printf("%.1f\n", more[times / 2] / 1000.0);
}
