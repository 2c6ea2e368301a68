/* What a process becomes when it leaves its home node: it keeps the number, the parent, and standard input, output and error.
 *
 * It passes input, signals and the terminal's modes to the job, writes the job's output, and stops and ends as the job does.
 * NAME in the environment is the process's name, HOME the socket of its home. All signals are blocked from the start.
 * The frames are those of src/openssi/migrate/frames.py. */
#define _GNU_SOURCE
#include <asm/termbits.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/time.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#define WINDOW 262144 /* bytes of input on their way */
#define NONE 255      /* in the place of a channel */
#define LOST 255      /* exit status */
enum { PROCESS, GROUP, TERMINAL }; /* whom a signal is for */

struct __attribute__((packed)) head {
    char kind;
    uint8_t channel;
    uint32_t size;
};

/* What has to wait for earlier output. The keeper sends no more than a window of it. */
struct frame {
    struct frame *next;
    struct head head;
    size_t done;
    unsigned char data[];
};

static struct frame *first, **last = &first;
static pid_t witness_pid;
static int home = -1, witness = -1, terminal = NONE;
static uint8_t channels[3]; /* of each descriptor: the one that stands for all with its file */
static size_t unanswered;   /* bytes of input */
static int is_reading, is_broken[3], has_ended, has_lost_output;
static int source; /* of the job's input: the terminal, unless that comes by a pipe */

static void give_up(const char *reason, int size) {
    struct stat file;
    if (has_ended) _exit(0);
    /* The job has written there by a descriptor of its own. */
    if (channels[2] == NONE && !fstat(2, &file) && S_ISREG(file.st_mode)) fcntl(2, F_SETFL, O_APPEND);
    dprintf(2, "migrate: process %d is lost: %.*s\n", getpid(), size, reason);
    _exit(LOST);
}

static void lose_home(void) { give_up("its service on this node has ended", INT_MAX); }

/* A home that has gone is noticed by reading, after its last words. */
static void tell(char kind, int channel, const void *data, size_t size) {
    struct head head = {kind, channel, size};
    if (send(home, &head, sizeof head, 0) > 0)
        for (ssize_t sent; size && (sent = send(home, data, size, 0)) > 0; size -= sent) data = (const char *)data + sent;
}

static int hear(void *data, size_t size) {
    for (ssize_t got; size; size -= got, data = (char *)data + got)
        if ((got = read(home, data, size)) <= 0) return 0;
    return 1;
}

static void hang_up(void) {
    tell('C', terminal, NULL, 0);
    is_broken[terminal] = 1;
    source = source == terminal ? -1 : source;
    terminal = NONE;
}

/* Return whether the terminal is ours to read; one that controls no session any more is. */
static int is_in_front(void) {
    if (terminal == NONE) return 0;
    pid_t group = tcgetpgrp(terminal);
    if (group < 0 && !isatty(terminal)) return hang_up(), 0;
    return group < 0 || group == getpgrp();
}

static void tell_terminal(void) {
    struct termios modes;
    struct winsize size;
    if (is_in_front() && !ioctl(terminal, TCGETS, &modes)) tell('T', 0, &modes, sizeof modes);
    if (terminal != NONE && !ioctl(terminal, TIOCGWINSZ, &size)) tell('W', 0, &size, sizeof size);
}

/* Nothing in a signal says whether it was sent to the process or to its group: a child in the group is asked whether it got it, too. */
static void start_witness(void) {
    int ends[2];
    if (socketpair(AF_UNIX, SOCK_SEQPACKET, 0, ends)) return;
    if ((witness_pid = fork()) == 0) {
        dup2(ends[1], 0);
        close_range(1, ~0U, 0);
        prctl(PR_SET_NAME, "(stand-in)");
        memset(program_invocation_name, 0, strlen(program_invocation_name)); /* or pkill -f would find it */
        for (unsigned char number; read(0, &number, 1) == 1;) {
            sigset_t one;
            sigemptyset(&one);
            sigaddset(&one, number);
            number = sigtimedwait(&one, NULL, &(struct timespec){0}) > 0;
            if (write(0, &number, 1) != 1) break;
        }
        _exit(0);
    }
    close(ends[1]);
    witness = ends[0];
}

static void pass_signal(int signals) {
    struct signalfd_siginfo info;
    if (read(signals, &info, sizeof info) != sizeof info) return;
    unsigned char number = info.ssi_signo, seen = 0;
    if (number == SIGCHLD) { /* the children that have left with the job */
        for (pid_t child; (child = waitpid(-1, NULL, WNOHANG)) > 0;) witness_pid = child == witness_pid ? 0 : witness_pid;
        return;
    }
    if (number == SIGPIPE && info.ssi_pid == (uint32_t)getpid()) return; /* of our own write */
    if (write(witness, &number, 1) == 1) {
        /* It may have been stopped with the group, and we alone continued. */
        while (witness_pid > 0 && !poll(&(struct pollfd){witness, POLLIN, 0}, 1, 1000)) kill(witness_pid, SIGCONT);
        if (read(witness, &seen, 1) != 1) seen = 0;
    }
    int is_of_terminal = info.ssi_code == SI_KERNEL && memchr((char[]){SIGINT, SIGQUIT, SIGTSTP, SIGWINCH, SIGHUP, SIGCONT}, number, 6);
    if (number == SIGCONT || number == SIGWINCH) tell_terminal();
    int32_t target[2] = {0, is_of_terminal ? TERMINAL : seen || number == SIGCONT ? GROUP : PROCESS};
    tell('K', number, target, sizeof target);
}

static void pass_input(void) {
    static char data[65536];
    int is_terminal = source == terminal;
    ssize_t size = read(source, data, sizeof data);
    if ((size < 0 && errno == EAGAIN) || (size <= 0 && is_terminal && !is_in_front())) return;
    if (size < 0 || (size == 0 && !is_terminal)) is_reading = 0; /* a terminal goes on after Ctrl-D */
    unanswered += size > 0 ? size : 0;
    tell('I', 0, data, size > 0 ? size : 0);
}

/* The job's own writes have succeeded: only our exit status can tell. */
static void lose_output(void) {
    dprintf(2, "migrate: process %d: write error: %s\n", getpid(), strerror(errno));
    has_lost_output = 1;
}

/* NFS reports some errors only when a file is closed. */
static void flush_channel(int channel) {
    if (channel != NONE && close(dup(channel)) && errno != EBADF) lose_output();
}

static void close_channel(int channel) {
    flush_channel(channel);
    for (int fd = 0; fd < 3; fd++)
        if (channels[fd] == channel) {
            int nothing = open("/dev/null", O_RDWR);
            dup2(nothing, fd);
            close(nothing);
        }
}

/* Be stopped or killed by the signal ``number``. */
static void suffer(int number) {
    sigset_t one;
    sigemptyset(&one);
    sigaddset(&one, number);
    signal(number, SIG_DFL);
    raise(number);
    sigprocmask(SIG_UNBLOCK, &one, NULL);
    sigprocmask(SIG_BLOCK, &one, NULL);
}

/* End with the job's first process. If others go on, or output is left, a child goes on for them. */
static void end(int status, int is_alone) {
    if ((first || !is_alone) && fork() == 0) {
        has_ended = 1;
        is_reading = 0;
        return;
    }
    setrlimit(RLIMIT_CORE, &(struct rlimit){0, 0});
    if (WIFSIGNALED(status)) suffer(WTERMSIG(status));
    for (int fd = 1; fd < 3; fd++) flush_channel(channels[fd]);
    _exit(has_lost_output && !status ? LOST : WEXITSTATUS(status));
}

/* Write what a pipe or terminal with room takes without waiting; return whether the frame is done. */
static int write_output(struct frame *frame) {
    int channel = frame->head.channel;
    struct stat file;
    size_t size = frame->head.size - frame->done;
    if (!frame->head.size) close_channel(channel);
    if (!size || is_broken[channel]) return 1;
    if (size > PIPE_BUF && (fstat(channel, &file) || !S_ISREG(file.st_mode))) { /* whole lines: the pipe may have other writers */
        unsigned char *start = frame->data + frame->done, *newline = memrchr(start, '\n', PIPE_BUF);
        size = newline ? newline + 1 - start : PIPE_BUF;
    }
    ssize_t written = write(channel, frame->data + frame->done, size);
    if (written < 0 && errno == EAGAIN) return 0;
    if (written >= 0) return (frame->done += written) == frame->head.size;
    if (channel == terminal) return hang_up(), 1;
    is_broken[channel] = 1;
    if (errno != EPIPE) lose_output();
    tell('C', channel, NULL, 0);
    return 1;
}

/* Work off the queue until something would have to wait. */
static void work(void) {
    while (first) {
        struct frame *frame = first;
        struct head head = frame->head;
        if (head.kind == 'O' && poll(&(struct pollfd){head.channel, POLLOUT, 0}, 1, 0) != 1) return;
        if (head.kind == 'O' && !write_output(frame)) {
            if (!frame->done) return;
            continue;
        }
        if (!(first = frame->next)) last = &first;
        uint32_t size = head.size;
        if (head.kind == 'O' && size) tell('A', head.channel, &size, sizeof size);
        if (head.kind == 'T' && is_in_front()) ioctl(terminal, TCSETSW, frame->data);
        if (head.kind == 'X') end(*(int32_t *)frame->data, head.channel);
        if (head.kind == 'L') give_up((char *)frame->data, size);
        if (!head.kind) lose_home();
        free(frame);
    }
}

static void receive(void) {
    struct head head = {0};
    if (!hear(&head, sizeof head)) head = (struct head){0};
    struct frame *frame = calloc(1, sizeof *frame + head.size + sizeof(struct termios));
    if (!frame) give_up("out of memory", INT_MAX);
    if (!head.kind || !hear(frame->data, head.size)) {
        head = (struct head){0};
        close(home);
        home = -1;
    }
    frame->head = head;
    int32_t number = *(int32_t *)frame->data;
    /* A job stops, and is killed, also while nobody reads its output. */
    if (head.kind == 'Z' || (head.kind == 'X' && WIFSIGNALED(number))) {
        work();
        head.kind == 'Z' ? suffer(head.channel) : end(number, head.channel);
    } else if (head.kind == 'A') {
        unanswered -= number;
    } else if (head.kind == 'R') {
        is_reading = !has_ended;
    } else if (head.kind == 'C') {
        is_reading = 0;
        close_channel(0);
    } else {
        *last = frame;
        last = &frame->next;
        return;
    }
    free(frame);
}

static void join_home(void) {
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    struct head head;
    snprintf(address.sun_path, sizeof address.sun_path, "%s", getenv("HOME") ?: "");
    home = socket(AF_UNIX, SOCK_STREAM, 0);
    if (connect(home, (struct sockaddr *)&address, sizeof address) || !hear(&head, sizeof head) || !hear(channels, sizeof channels)) lose_home();
    terminal = head.channel;
    source = channels[0] == NONE || channels[0] == terminal ? terminal : 0;
}

int main(void) {
    sigset_t every;
    sigfillset(&every);
    memset(channels, NONE, sizeof channels);
    /* These timers outlast execve(), and the job has them too. */
    for (int timer = ITIMER_REAL; timer <= ITIMER_PROF; timer++) {
        setitimer(timer, &(struct itimerval){0}, NULL);
        signal((int[]){SIGALRM, SIGVTALRM, SIGPROF}[timer], SIG_IGN); /* drops one that is pending; later ones are blocked, and arrive */
    }
    prctl(PR_SET_NAME, getenv("NAME") ?: "stand-in");
    close_range(3, ~0U, 0);
    for (int fd; (fd = open("/dev/null", O_RDWR)) >= 0 && (fd < 3 || close(fd));) continue;
    start_witness();
    join_home();
    for (int fd = 0; fd < 2; fd++)
        if (channels[fd] == NONE && !close(fd) && open("/dev/null", O_RDWR) < 0) lose_home();
    int signals = signalfd(-1, &every, 0), was_in_front = -1;
    for (;;) {
        /* A shell gives the terminal to a job that runs without any signal. */
        int in_front = is_in_front();
        int may_read = is_reading && unanswered < WINDOW && (source != terminal || in_front);
        if (in_front != was_in_front) tell_terminal();
        was_in_front = in_front;
        struct pollfd events[] = {
            {home, POLLIN, 0}, {has_ended ? -1 : signals, POLLIN, 0}, {may_read ? source : -1, POLLIN, 0}, {first ? first->head.channel : -1, POLLOUT, 0},
        };
        poll(events, 4, terminal != NONE && !in_front && !has_ended ? 300 : -1);
        if (events[1].revents) pass_signal(signals);
        else if (events[2].revents) pass_input();
        if (events[0].revents) receive();
        work();
    }
}
