/* exec_each FUNCTION...: print the mark of load levelling by printenv, started by each function in a child of vfork(). */
#define _GNU_SOURCE
#include <fcntl.h>
#include <spawn.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#define PROGRAM "/usr/bin/printenv"
#define WORDS "printenv", "OPENSSI_LOADLEVEL", (char *)0
#define CALL(function, ...) \
    if (!strcmp(name, #function)) function(__VA_ARGS__)

static char *const words[] = {WORDS};

static void execute(const char *name) {
    CALL(execv, PROGRAM, words);
    CALL(execve, PROGRAM, words, environ);
    CALL(execvp, *words, words);
    CALL(execvpe, *words, words, environ);
    CALL(fexecve, open(PROGRAM, O_RDONLY | O_CLOEXEC), words, environ);
    CALL(execveat, open("/usr/bin", O_RDONLY | O_CLOEXEC), *words, words, environ, 0);
    CALL(execl, PROGRAM, WORDS);
    CALL(execle, PROGRAM, WORDS, environ);
    CALL(execlp, *words, WORDS);
    _exit(0);
}

static void start(const char *name) {
    CALL(posix_spawn, 0, PROGRAM, 0, 0, words, environ);
    CALL(posix_spawnp, 0, *words, 0, 0, words, environ);
    if (*name != 'p' && !vfork()) execute(name);
    wait(0);
}

int main(int argc, char **argv) {
    for (int i = 1; i < argc; i++) start(argv[i]);
    return 0;
}
