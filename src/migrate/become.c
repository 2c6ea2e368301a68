/* become PID CGROUP PROGRAM TITLE NAME HOME: make the frozen process PID execute PROGRAM. Its parent keeps the same child.
 *
 * TITLE is the program's only argument, NAME and HOME are its environment. CGROUP is the cgroup.procs of a group that is not frozen.
 * The program starts with all signals blocked. Exit status 0: it runs. Otherwise the process is as it was, or has been killed. */
#define _GNU_SOURCE
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/user.h>
#include <sys/wait.h>
#include <unistd.h>

#define WORDS 4 /* PROGRAM to HOME */

/* What execve() reads, as it lies in the process. */
struct request {
    uint64_t arguments[2], environment[3];
    char words[WORDS][4096];
};

static pid_t process;
static int memory;
static struct user_regs_struct saved;
static uint64_t saved_mask, instruction;

static void fail(const char *what) {
    fprintf(stderr, "%s: %s\n", what, strerror(errno));
    exit(1);
}

static const char *in_proc(const char *name) {
    static char path[64];
    snprintf(path, sizeof path, "/proc/%d/%s", process, name);
    return path;
}

/* Stop every thread under our control; return how many there are. The process is frozen, so no thread comes or goes. */
static size_t seize(pid_t **threads) {
    size_t count = 0;
    DIR *directory = opendir(in_proc("task"));
    if (!directory) fail("threads");
    for (struct dirent *entry; (entry = readdir(directory));) {
        pid_t thread = atoi(entry->d_name);
        if (!thread) continue;
        if (ptrace(PTRACE_SEIZE, thread, 0, PTRACE_O_TRACESYSGOOD | PTRACE_O_TRACEEXEC) || ptrace(PTRACE_INTERRUPT, thread, 0, 0) ||
            waitpid(thread, NULL, __WALL) < 0)
            fail("ptrace");
        if (!(*threads = reallocarray(*threads, count + 1, sizeof thread))) fail("threads");
        (*threads)[count++] = thread;
    }
    return count;
}

/* Return the address of a syscall instruction in the vDSO: none has to be written into the process. */
static uint64_t find_instruction(void) {
    static char text[65536];
    FILE *maps = fopen(in_proc("maps"), "re");
    unsigned long start, end;
    while (maps && fgets(text, sizeof text, maps)) {
        if (!strstr(text, " [vdso]\n") || strchr(text, '/') || sscanf(text, "%lx-%lx", &start, &end) != 2) continue;
        ssize_t size = pread(memory, text, end - start < sizeof text ? end - start : sizeof text, start);
        char *found = size > 0 ? memmem(text, size, "\x0f\x05", 2) : NULL;
        if (found) return start + (found - text);
    }
    errno = ENOEXEC;
    fail("vDSO");
    return 0;
}

/* Let the first thread make a system call, and return its result. An execve() that succeeds ends this program. */
static long call(long number, uint64_t first, uint64_t second, uint64_t third, uint64_t fourth) {
    struct user_regs_struct registers = saved;
    registers.rip = instruction;
    registers.orig_rax = -1; /* no interrupted call is restarted now */
    registers.rax = number;
    registers.rdi = first, registers.rsi = second, registers.rdx = third, registers.r10 = fourth, registers.r8 = -1, registers.r9 = 0;
    if (ptrace(PTRACE_SETREGS, process, 0, &registers)) fail("ptrace");
    for (int stops = 0; stops < 2;) { /* at its entry and at its exit */
        int status;
        pid_t who;
        ptrace(PTRACE_SYSCALL, process, 0, 0);
        /* execve() waits until the other threads have been reaped */
        while ((who = waitpid(-1, &status, __WALL)) != process && who > 0) continue;
        if (who < 0 || !WIFSTOPPED(status)) errno = ESRCH, fail("it has ended");
        if (status >> 16 == PTRACE_EVENT_EXEC) exit(ptrace(PTRACE_DETACH, process, 0, 0) != 0);
        stops += WSTOPSIG(status) == (SIGTRAP | 0x80);
    }
    if (ptrace(PTRACE_GETREGS, process, 0, &registers)) fail("ptrace");
    return registers.rax;
}

/* Execute the program; return the number of the error if that fails. */
static int execute(char **words) {
    static struct request request;
    long place = call(SYS_mmap, 0, sizeof request, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS);
    if (place < 0) return -place;
    uint64_t addresses[WORDS];
    for (int i = 0; i < WORDS; i++) {
        snprintf(request.words[i], sizeof request.words[i], "%s", words[i]);
        addresses[i] = place + (request.words[i] - (char *)&request);
    }
    request.arguments[0] = addresses[1];
    request.environment[0] = addresses[2];
    request.environment[1] = addresses[3];
    int error = EIO;
    if (pwrite(memory, &request, sizeof request, place) == sizeof request)
        error = -call(SYS_execve, addresses[0], place, place + sizeof request.arguments, 0);
    call(SYS_munmap, place, sizeof request, 0, 0);
    return error;
}

int main(int count, char **words) {
    uint64_t every = ~(uint64_t)0;
    pid_t *threads = NULL;
    if (count != 3 + WORDS) return fputs("usage: become PID CGROUP PROGRAM TITLE NAME HOME\n", stderr), 2;
    process = atoi(words[1]);
    size_t seized = seize(&threads);
    if ((memory = open(in_proc("mem"), O_RDWR)) < 0) fail("memory");
    instruction = find_instruction();
    if (ptrace(PTRACE_GETREGS, process, 0, &saved) || ptrace(PTRACE_GETSIGMASK, process, sizeof every, &saved_mask)) fail("ptrace");
    int group = open(words[2], O_WRONLY);
    if (group < 0 || dprintf(group, "%d", process) < 0) fail(words[2]);
    /* From here on its registers are ours: without us it must not go on. */
    ptrace(PTRACE_SETOPTIONS, process, 0, PTRACE_O_TRACESYSGOOD | PTRACE_O_TRACEEXEC | PTRACE_O_EXITKILL);
    ptrace(PTRACE_SETSIGMASK, process, sizeof every, &every);
    int error = execute(words + 3);
    ptrace(PTRACE_SETREGS, process, 0, &saved);
    ptrace(PTRACE_SETSIGMASK, process, sizeof every, &saved_mask);
    while (seized) ptrace(PTRACE_DETACH, threads[--seized], 0, 0);
    errno = error;
    fail(words[3]);
}
