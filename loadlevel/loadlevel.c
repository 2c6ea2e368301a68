/* Load levelling: every program loads this library by /etc/ld.so.preload; it stands before the C library's functions that execute a file.
 *
 * A program that is named in /cluster/etc/loadlevellist, and all that it starts, asks the daemon of this node where the next
 * program should run; for another node /usr/bin/onnode is executed in its place. If anything is wrong, the program runs here.
 * Calls come from children of vfork(), which share their parent's memory, from signal handlers and from threads with small stacks:
 * so there is no malloc(), no stream, and no write but to the stack, and little of that. See README.loadlevel. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <link.h>
#include <spawn.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/un.h>
#include <unistd.h>

#define PROGRAMS "/run/openssi-loadlevel/programs"
#define SOCKET "/run/openssi-loadlevel/socket"
#define ONNODE "/usr/bin/onnode"
#define MARK "OPENSSI_LOADLEVEL=" /* in the environment of all that a listed program starts */
#define WORDS 1000                /* of the longest command that is moved */
#define PUBLIC __attribute__((visibility("default")))

typedef char *const *list;
typedef int searcher(const char *, list, list);
typedef int spawner(pid_t *, const char *, const posix_spawn_file_actions_t *, const posix_spawnattr_t *, list, list);

static size_t count(list words) {
    size_t number = 0;
    while (words && words[number]) number++;
    return number;
}

static const char *last_part(const char *path) {
    const char *slash = strrchr(path, '/');
    return slash ? slash + 1 : path;
}

/* True if ``programs`` has a line of ``sign`` and ``name``: + levels what it starts, - always runs here. */
static int listed(const char *programs, char sign, const char *name) {
    size_t length = strlen(name);
    for (const char *at = programs; length && (at = strstr(at, name)); at++)
        if (at - programs >= 2 && at[-1] == sign && at[-2] == '\n' && at[length] == '\n') return 1;
    return 0;
}

/* As listed(), for the open file ``table``. It is read in small parts that overlap: to map it takes longer. */
static int listed_in_file(int table, char sign, const char *name) {
    char part[2 * NAME_MAX + 2];
    size_t overlap = strlen(name) + 2;
    for (off_t at = 0; overlap <= NAME_MAX + 2; at += sizeof part - 1 - overlap) {
        ssize_t length = pread(table, part, sizeof part - 1, at);
        part[length > 0 ? length : 0] = 0;
        if (listed(part, sign, name)) return 1;
        if (length < (ssize_t)sizeof part - 1) break;
    }
    return 0;
}

/* True if a word names a file below one of the directories that each node has for itself, which are lines of ``programs`` after @:
 * /tmp, /tmp/x, -I/tmp/x, --file=/tmp/x, @/dev/fd/3. */
static int names_own_file(const char *word, const char *programs) {
    for (const char *at = strchr(word, '/'); at; at = strchr(at + 1, '/')) {
        if (at != word && !strchr("=@,:", at[-1]) && !(word[0] == '-' && at == word + 2)) continue;
        for (const char *own = strstr(programs, "\n@"); own; own = strstr(own + 1, "\n@")) {
            size_t length = strchrnul(own + 2, '\n') - (own + 2);
            /* strchr() finds the end of the word, too */
            if (!strncmp(at, own + 2, length) && strchr("/,:", at[length]) && strcmp(at, "/dev/null")) return 1;
        }
    }
    return 0;
}

/* Write the file that PATH has for ``name`` to ``path``; false if there is none. */
static int find_program(const char *name, list env, char *path, size_t size) {
    while (env && *env && strncmp(*env, "PATH=", 5)) env++;
    for (const char *at = env && *env ? *env + 5 : 0, *end; at; at = *end ? end + 1 : 0) {
        end = strchrnul(at, ':');
        size_t length = end - at;
        if (!length || length + strlen(name) + 2 > size) continue;
        memcpy(path, at, length);
        path[length] = '/';
        strcpy(path + length + 1, name);
        if (!access(path, X_OK)) return 1;
    }
    return 0;
}

/* True if the command would do on another node what it does here. */
static int can_move(const char *path, list argv, const char *programs) {
    char directory[1024];
    struct stat file;
    size_t number = count(argv);
    if (prctl(PR_GET_NO_NEW_PRIVS, 0, 0, 0, 0) || prctl(PR_GET_SECCOMP)) return 0; /* its confinement would not go with it */
    if (!number || number > WORDS || strcmp(last_part(argv[0]), last_part(path))) return 0;
    if (strstr(path, "/sbin/") || strstr(path, "/lib/apt/")) return 0; /* apt's helpers share its locks and its cache */
    if (names_own_file(path, programs)) return 0;
    for (size_t i = 1; i < number; i++)
        if (names_own_file(argv[i], programs)) return 0;
    if (!getcwd(directory, sizeof directory) || names_own_file(directory, programs)) return 0;
    if (stat(path, &file) || !S_ISREG(file.st_mode) || file.st_mode & (S_ISUID | S_ISGID) || access(path, X_OK)) return 0;
    for (int fd = 3; fd < 10; fd++) { /* onnode passes on the first three, and finds the rare higher ones itself */
        int flags = fcntl(fd, F_GETFD);
        if (flags >= 0 && !(flags & FD_CLOEXEC)) return 0;
    }
    for (size_t i = 1; i < number; i++) /* both ends of a pipe, or of a socket, must be on one node */
        if (*argv[i] != '-' && !stat(argv[i], &file) && (S_ISFIFO(file.st_mode) || S_ISSOCK(file.st_mode))) return 0;
    return 1;
}

/* True if ``path`` is a static program: one that names no dynamic linker among its first headers. */
static int is_static(const char *path) {
    struct {
        ElfW(Ehdr) file;
        ElfW(Phdr) parts[8];
    } head = {0};
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) return 0;
    int found = read(fd, &head, sizeof head) > 0 && !memcmp(head.file.e_ident, ELFMAG, SELFMAG);
    close(fd);
    for (size_t i = 0; i < sizeof head.parts / sizeof *head.parts; i++) found &= head.parts[i].p_type != PT_INTERP;
    return found;
}

/* True if a shell, as onnode is one, would drop ``variable``: the exported functions of bash have such names. */
static int has_odd_name(const char *variable) {
    const char *at = variable;
    while (*at == '_' || ((*at | 32) >= 'a' && (*at | 32) <= 'z') || (at != variable && *at >= '0' && *at <= '9')) at++;
    return *at != '=' || at == variable;
}

/* What the daemon gets: the process of a job and its node, or the question where the next one should run. */
struct message {
    int pid; /* of a job that is started; ASK_EXEC: the sender becomes the job; ASK_SPAWN: its number follows */
    char node[12]; /* "guest": the job has come from another one */
};
enum { ASK_EXEC = 0, ASK_SPAWN = -1 };

/* Send a message; for a question true if the answer in ``message->node`` is another node's number, not "0". */
static int send_message(struct message *message) {
    static const struct sockaddr_un daemon = {AF_UNIX, SOCKET};
    const struct timeval patience = {1, 0};
    ssize_t length = 0;
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0) return 0;
    /* bound to the family alone: the kernel chooses the address for the answer */
    if (!setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof patience) &&
        !setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &patience, sizeof patience) &&
        !bind(fd, (const struct sockaddr *)&daemon, sizeof daemon.sun_family) &&
        !connect(fd, (const struct sockaddr *)&daemon, sizeof daemon) &&
        send(fd, message, sizeof *message, MSG_NOSIGNAL) > 0 && message->pid <= 0)
        length = recv(fd, message->node, sizeof message->node - 1, 0);
    close(fd);
    message->node[length > 0 ? length : 0] = 0;
    return length > 0 && message->node[0] != '0';
}

enum { UNLEVELLED, HERE, THERE };

/* Ask where the command runs; it stands apart, since programs that are not levelled must not need its room on the stack. */
static __attribute__((noinline)) int ask_place(const char *file, int search, list argv, list env, int table, struct message *message) {
    char path[1024], network[64] = "";
    if (search && !strchr(file, '/') && find_program(file, environ, path, sizeof path)) file = path;
    while (env && *env)
        if (has_odd_name(*env++)) return HERE;
    /* The file is replaced, never changed, and ends within a page, of which the rest is null. */
    off_t size = lseek(table, 0, SEEK_END);
    char *programs = size > 0 ? mmap(0, size, PROT_READ, MAP_PRIVATE, table, 0) : MAP_FAILED;
    if (programs == MAP_FAILED) return HERE;
    /* from another network namespace the daemon's answer would not come back */
    int movable = readlink("/proc/self/ns/net", network, sizeof network - 1) > 0 && listed(programs, '=', network) &&
                  strchr(file, '/') && can_move(file, argv, programs);
    munmap(programs, size);
    if (!movable || !send_message(message)) return HERE;
    if (!is_static(file)) return THERE; /* only now: to open a file costs a call to the root's server */
    strcpy(message->node, "0");
    if (message->pid == ASK_EXEC) send_message(&(struct message){getpid(), "0"});
    return HERE;
}

/* Decide where ``file`` runs, which is searched in PATH with ``search``. For THERE ``message`` has the node. */
static int choose_place(const char *file, int search, list argv, list env, struct message *message) {
    const char *mark = 0, *stays = 0, *self = program_invocation_short_name;
    int saved = errno, fd = open(PROGRAMS, O_RDONLY | O_CLOEXEC), place = HERE;
    if (fd < 0) {
        errno = saved;
        return UNLEVELLED;
    }
    for (list at = env; at && *at; at++) {
        if (!mark && !strncmp(*at, MARK, strlen(MARK))) mark = *at + strlen(MARK);
        /* fakeroot's daemon is on this node, and so are dpkg's locks and what its scripts set up */
        if (!strncmp(*at, "FAKEROOTKEY=", 12) || !strncmp(*at, "DPKG_MAINTSCRIPT_NAME=", 22) ||
            !strncmp(*at, "DPKG_FRONTEND_LOCKED=", 21))
            stays = *at;
    }
    if (getauxval(AT_SECURE)) {
        place = UNLEVELLED;
    } else if (!mark && !listed_in_file(fd, '+', self + (*self == '-'))) {
        /* A listed program has the mark from the beginning: the C library's system() and popen() pass these functions by. */
        place = listed_in_file(fd, '+', last_part(file)) ? HERE : UNLEVELLED;
    } else if (mark && (!strcmp(mark, "guest") || !strcmp(mark, "here"))) { /* onnode's marks on what it starts for another node, or this one */
        struct message arrival = {getpid(), "0"};
        if (*mark == 'g') strcpy(arrival.node, mark);
        if (message->pid == ASK_EXEC) send_message(&arrival);
    } else if (!stays && !listed_in_file(fd, '-', last_part(file))) {
        place = ask_place(file, search, argv, env, fd, message);
    }
    close(fd);
    errno = saved;
    return place;
}

/* Copy the environment to ``marked``, which has room for two more, with the mark. */
static list set_mark(list env, char **marked) {
    char **end = marked;
    for (; env && *env; env++)
        if (strncmp(*env, MARK, strlen(MARK))) *end++ = *env;
    end[0] = (char *)MARK "1";
    end[1] = 0;
    return marked;
}

/* Copy the command to ``there``, which has room for four more, as onnode's; its first word stays if it leads to the same file. */
static list set_command(const char *file, list argv, list env, char *node, char **there) {
    char path[1024];
    int same = !strchr(argv[0], '/') && find_program(argv[0], env, path, sizeof path) && !strcmp(path, file);
    there[0] = (char *)"onnode";
    there[1] = (char *)"--or-here";
    there[2] = node;
    there[3] = same ? argv[0] : (char *)file;
    memcpy(there + 4, argv + 1, count(argv) * sizeof *argv);
    return there;
}

/* The words of execveat(). */
struct opened {
    int directory;
    const char *path;
    int flags;
};

static int execute(const char *file, int search, const struct opened *opened, list argv, list env) {
    struct message message = {ASK_EXEC, ""};
    int place = choose_place(file, search, argv, env, &message);
    char *marked[place ? count(env) + 2 : 1], *there[place == THERE ? count(argv) + 4 : 1];
    if (place) env = set_mark(env, marked);
    /* returns if there is no onnode */
    if (place == THERE) syscall(SYS_execve, ONNODE, set_command(file, argv, env, message.node, there), env);
    if (opened) return (int)syscall(SYS_execveat, opened->directory, opened->path, argv, env, opened->flags);
    if (search) return ((searcher *)dlsym(RTLD_NEXT, "execvpe"))(file, argv, env);
    return (int)syscall(SYS_execve, file, argv, env);
}

PUBLIC int execve(const char *path, list argv, list env) { return execute(path, 0, 0, argv, env); }
PUBLIC int execv(const char *path, list argv) { return execute(path, 0, 0, argv, environ); }
PUBLIC int execvp(const char *file, list argv) { return execute(file, 1, 0, argv, environ); }
PUBLIC int execvpe(const char *file, list argv, list env) { return execute(file, 1, 0, argv, env); }

/* /proc has the name of an open file or directory; a deleted one is not found, and runs here. */
PUBLIC int execveat(int directory, const char *path, list argv, list env, int flags) {
    char link[32], name[1024] = "";
    const struct opened opened = {directory, path, flags};
    ssize_t length = 0;
    snprintf(link, sizeof link, "/proc/self/fd/%d", directory);
    if (*path != '/' && directory != AT_FDCWD) length = readlink(link, name, sizeof name - 1);
    if (length >= 0 && length + strlen(path) + 2 < sizeof name)
        snprintf(name + length, sizeof name - length, "%s%s", length && *path ? "/" : "", path);
    return execute(name, 0, &opened, argv, env);
}
PUBLIC int fexecve(int file, list argv, list env) { return execveat(file, "", argv, env, AT_EMPTY_PATH); }

/* The words of execl() and its relatives, up to the null pointer; execle() has the environment behind it. */
#define COLLECT(argv, first, rest) \
    va_list rest; \
    size_t number = 1; \
    va_start(rest, first); \
    while (va_arg(rest, char *)) number++; \
    va_end(rest); \
    char *argv[number + 1]; \
    argv[0] = (char *)first; \
    va_start(rest, first); \
    for (size_t i = 1; i <= number; i++) argv[i] = va_arg(rest, char *);

PUBLIC int execl(const char *path, const char *first, ...) {
    COLLECT(argv, first, rest)
    va_end(rest);
    return execute(path, 0, 0, argv, environ);
}
PUBLIC int execlp(const char *file, const char *first, ...) {
    COLLECT(argv, first, rest)
    va_end(rest);
    return execute(file, 1, 0, argv, environ);
}
PUBLIC int execle(const char *path, const char *first, ...) {
    COLLECT(argv, first, rest)
    list env = va_arg(rest, list);
    va_end(rest);
    return execute(path, 0, 0, argv, env);
}

static int spawn(int search, pid_t *pid, const char *file, const posix_spawn_file_actions_t *actions,
                 const posix_spawnattr_t *attributes, list argv, list env) {
    struct message message = {ASK_SPAWN, ""};
    pid_t own;
    int place = choose_place(file, search, argv, env, &message), failed = 1;
    spawner *next = dlsym(RTLD_NEXT, search ? "posix_spawnp" : "posix_spawn");
    char *marked[place ? count(env) + 2 : 1], *there[place == THERE ? count(argv) + 4 : 1];
    pid = pid ? pid : &own;
    if (place) env = set_mark(env, marked);
    if (place == THERE) failed = next(pid, ONNODE, actions, attributes, set_command(file, argv, env, message.node, there), env);
    if (failed) failed = next(pid, file, actions, attributes, argv, env);
    if (place && !failed && *message.node) {
        message.pid = *pid;
        send_message(&message);
    }
    return failed;
}

PUBLIC int posix_spawn(pid_t *pid, const char *path, const posix_spawn_file_actions_t *actions, const posix_spawnattr_t *attributes,
                       list argv, list env) {
    return spawn(0, pid, path, actions, attributes, argv, env);
}
PUBLIC int posix_spawnp(pid_t *pid, const char *file, const posix_spawn_file_actions_t *actions, const posix_spawnattr_t *attributes,
                        list argv, list env) {
    return spawn(1, pid, file, actions, attributes, argv, env);
}
