/* placeholders UID GID [NUMBER NAME TITLE]...: hold the numbers of processes and threads that have left this node.
 *
 * A process gets a process of the user UID with its NUMBER, NAME and TITLE, which prints "NUMBER SIGNAL" for each signal that it
 * receives; for SIGKILL this program does. A thread, whose NAME is empty, gets a thread of this program.
 * A number that does not become free is left out. The line "0 0" says that all have been tried. */
#define _GNU_SOURCE
#include <errno.h>
#include <grp.h>
#include <linux/sched.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

static sigset_t every;
static int patience = 200; /* twentieths of a second, for all numbers together: the killed originals have yet to be reaped */

/* clone3() for a thread that does nothing, and so needs no stack. */
static long start_thread(struct clone_args *arguments) {
    long result = SYS_clone3;
    __asm__ volatile("syscall; test %%rax, %%rax; jnz 2f; 1: mov %[pause], %%eax; syscall; jmp 1b; 2:"
                     : "+a"(result) : "D"(arguments), "S"(sizeof *arguments), [pause] "i"(SYS_pause) : "rcx", "r11", "memory", "cc");
    return result < 0 ? errno = -result, -1 : result;
}

/* As fork(), with ``number`` for the child. */
static long take(pid_t number, int is_thread) {
    struct clone_args arguments = {.set_tid = (uintptr_t)&number, .set_tid_size = 1, .exit_signal = is_thread ? 0 : SIGCHLD};
    if (is_thread) arguments.flags = CLONE_VM | CLONE_SIGHAND | CLONE_THREAD | CLONE_FS | CLONE_FILES;
    for (;; usleep(50000)) {
        long result = is_thread ? start_thread(&arguments) : syscall(SYS_clone3, &arguments, sizeof arguments);
        if (result >= 0 || errno != EEXIST || patience-- <= 0) return result;
    }
}

static void hold(int count, char **words, int own) {
    uid_t user = strtoul(words[1], NULL, 10);
    gid_t group = strtoul(words[2], NULL, 10);
    char *end = words[count - 1] + strlen(words[count - 1]);
    size_t length = strlen(words[own + 2]);
    if (setgroups(0, NULL) || setresgid(group, group, group) || setresuid(user, user, user)) _exit(1);
    prctl(PR_SET_NAME, words[own + 1]);
    memmove(words[0], words[own + 2], length); /* what ps shows */
    memset(words[0] + length, 0, end - words[0] - length);
    for (;;) {
        int received = sigwaitinfo(&every, NULL);
        if (received > 0 && dprintf(STDOUT_FILENO, "%d %d\n", getpid(), received) < 0) _exit(1);
    }
}

int main(int count, char **words) {
    if (count < 3 || count % 3) return fputs("usage: placeholders UID GID [NUMBER NAME TITLE]...\n", stderr), 2;
    sigfillset(&every);
    sigprocmask(SIG_BLOCK, &every, NULL);
    for (int i = 3; i < count; i += 3)
        if (take(atoi(words[i]), !*words[i + 1]) == 0) hold(count, words, i);
    dprintf(STDOUT_FILENO, "0 0\n");
    for (int status, child; (child = waitpid(-1, &status, WUNTRACED)) > 0;)
        if (WIFSTOPPED(status) || WIFSIGNALED(status)) dprintf(STDOUT_FILENO, "%d %d\n", child, WIFSTOPPED(status) ? SIGSTOP : SIGKILL);
    for (;;) pause();
}
