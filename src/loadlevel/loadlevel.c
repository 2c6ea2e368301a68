/* Load levelling: every program loads this library by /etc/ld.so.preload; it stands before the C library's functions that execute a file.
 *
 * A program that is named in /cluster/etc/loadlevellist, and all that it starts, asks the daemon of this node where the next
 * program should run; for another node /usr/bin/onnode is executed in its place. If anything is wrong, the program runs here.
 * Calls come from children of vfork(), which share their parent's memory, from signal handlers and from threads with small stacks:
 * so there is no malloc(), no stream, and no write but to the stack, and little of that. In a child of fork() each function of the
 * C library costs page faults: a program that stays gets by without any, unless a later library, such as snoopy, stands before the
 * same functions. See README.loadlevel. */
#define _GNU_SOURCE
#include <alloca.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <gnu/lib-names.h>
#include <limits.h>
#include <link.h>
#include <spawn.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/msg.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/un.h>
#include <unistd.h>

#define DIRECTORY "/run/openssi-loadlevel/"
#define SOCKET DIRECTORY "socket"
#define TOKENS 0x5353494c /* the key of a message queue: see stay_tokens.py */
#define ONNODE "/usr/bin/onnode"
#define MARK "OPENSSI_LOADLEVEL=" /* in the environment of all that a listed program starts */
#define WORDS 1000                /* of the longest command that is moved */
#define PATH_BYTES 1024           /* of the longest path that is examined */
#define PUBLIC __attribute__((visibility("default")))

typedef char *const *list;
typedef int spawner(pid_t *, const char *, const posix_spawn_file_actions_t *, const posix_spawnattr_t *, list, list);

/* KERNEL(name, up to five arguments) is a system call; it returns minus the number of an error. */
#define KERNEL(...) WITH_FIVE(__VA_ARGS__, 0, 0, 0, 0, 0)
#define WITH_FIVE(name, a, b, c, d, e, ...) call_kernel(SYS_##name, (long)(a), (long)(b), (long)(c), (long)(d), (long)(e))
static long call_kernel(long number, long a, long b, long c, long d, long e) {
#if defined __x86_64__ && defined __LP64__
    register long r10 __asm__("r10") = d, r8 __asm__("r8") = e;
    __asm__ volatile("syscall" : "+a"(number) : "D"(a), "S"(b), "d"(c), "r"(r10), "r"(r8) : "rcx", "r11", "memory");
    return number;
#else /* each architecture passes an offset in its own way */
    long result = number == SYS_pread64 ? pread(a, (void *)b, c, d) : syscall(number, a, b, c, d, e);
    return result < 0 ? -errno : result;
#endif
}

static size_t count(list words) {
    size_t number = 0;
    while (words && words[number]) number++;
    return number;
}

static char *last_part(const char *path) {
    for (const char *at = path; *at; at++)
        if (*at == '/') path = at + 1;
    return (char *)path;
}

/* Return what follows ``prefix`` in ``text``; null if it starts otherwise. */
static const char *after(const char *text, const char *prefix) {
    while (*prefix)
        if (*text++ != *prefix++) return 0;
    return text;
}

static int equal(const char *one, const char *other) { return (one = after(one, other)) && !*one; }

/* Return the value of the variable ``name``, which ends with "="; null if there is none. */
static const char *find_variable(list env, const char *name) {
    const char *value = 0;
    while (!value && env && *env) value = after(*env++, name);
    return value;
}

/* Return the first absolute path in ``word`` from ``at`` on, or null: /tmp/x, -I/tmp/x, --file=/tmp/x, @/dev/fd/3, -Wl,/a,/b. */
static const char *find_path(const char *word, const char *at) {
    for (; *at; at++)
        if (*at == '/' && (at == word || at[-1] == '=' || at[-1] == '@' || at[-1] == ',' || at[-1] == ':' || (*word == '-' && at == word + 2)))
            return at;
    return 0;
}

static int ends_path(char letter) { return !letter || letter == ',' || letter == ':'; }

static long try_access(const char *path, int mode) {
#ifdef SYS_access /* the call with which the dynamic linker begins: each filter allows it */
    return KERNEL(access, path, mode);
#else
    return KERNEL(faccessat, AT_FDCWD, path, mode);
#endif
}

/* The first letters of the files in DIRECTORY, which are the daemon's table: see program_table.py. One call finds any of them. */
enum { LEVELS = '+', OWN_DIRECTORY = '@', STAYS = '-', NETWORK = '=', STATIC = '!' };

/* True if the table has a file for the first ``length`` bytes of ``name``, or for a directory above them: the kernel cannot go through it. */
static int is_in_table(char sign, const char *name, size_t length) {
    char path[sizeof DIRECTORY + length + 2], *end = path;
    for (const char *at = DIRECTORY; *at;) *end++ = *at++;
    for (*end++ = sign; length--;) *end++ = *name++;
    end[0] = '/';
    end[1] = 0;
    return try_access(path, F_OK) == -ENOTDIR;
}

static int is_named(char sign, const char *name) {
    size_t length = 0;
    while (name[length]) length++;
    return length < NAME_MAX && is_in_table(sign, name, length);
}

/* True if the absolute ``path`` is in a directory that each node has for itself; ``in_word``: a comma or colon ends it. */
static int is_own(const char *path, int in_word) {
    size_t length = 0;
    while (length < PATH_BYTES && (in_word ? !ends_path(path[length]) : path[length])) length++;
    return *path == '/' && !equal(path, "/dev/null") && is_in_table(OWN_DIRECTORY, path, length);
}

/* Write ``number`` and a null byte, eleven bytes at most; returns where that byte is. */
static char *write_number(char *text, unsigned number) {
    char *end = text + 1;
    for (unsigned rest = number; rest /= 10;) end++;
    *end = 0;
    for (char *at = end; at > text; number /= 10) *--at = (char)('0' + number % 10);
    return end;
}

/* Write ``name`` in the first of ``directories``, as PATH has them, to ``path``, or "" if that is empty or too long.
 * Returns the other directories; null after the last. */
static const char *join_path(const char *directories, const char *name, char *path, size_t size) {
    size_t length = 0;
    for (; *directories && *directories != ':'; directories++)
        if (length < size) path[length++] = *directories;
    if (length && length < size) path[length++] = '/';
    while (length && length < size && *name) path[length++] = *name++;
    path[length < size ? length : 0] = 0;
    return *directories ? directories + 1 : 0;
}

/* Write the file that PATH has for ``name`` to ``path``; false if there is none. */
static int find_program(const char *name, list env, char *path, size_t size) {
    for (const char *rest = find_variable(env, "PATH="); rest;) {
        rest = join_path(rest, name, path, size);
        if (!try_access(path, X_OK)) return 1;
    }
    return 0;
}

/* True if the command is no job of its own and stays here, by what is seen at once. */
static int must_stay(const char *file, list argv) {
    size_t number = count(argv);
    if (!number || number > WORDS || !equal(last_part(argv[0]), last_part(file))) return 1;
    while (*++argv) /* as the passes of a compiler do */
        for (const char *at = *argv, *rest; (at = find_path(*argv, at)); at++)
            if ((rest = after(at, "/tmp")) && (*rest == '/' || ends_path(*rest))) return 1;
    /* a filter for system calls would not go with it, and may forbid those for a token */
    return is_named(STAYS, last_part(file)) || KERNEL(prctl, PR_GET_SECCOMP);
}

/* Return the type and permissions of a file, or 0 if there is none; ``version`` gets a hash of its inode and size. */
static __attribute__((noinline)) unsigned read_mode(const char *path, unsigned *version) {
    struct statx file;
    if (KERNEL(statx, AT_FDCWD, path, 0, STATX_TYPE | STATX_MODE, &file)) return 0;
    /* not asked for, or NFS would ask its server: what the kernel has at hand will do */
    *version = file.stx_ino * 1000003 + file.stx_size;
    return file.stx_mode;
}

/* True if ``path`` is a static program: one that names no dynamic linker among its first headers. */
static __attribute__((noinline)) int is_static(const char *path) {
    struct {
        ElfW(Ehdr) file;
        ElfW(Phdr) parts[8];
    } head = {0};
    int fd = KERNEL(openat, AT_FDCWD, path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) return 0;
    int found = KERNEL(read, fd, &head, sizeof head) > 0 && after((char *)head.file.e_ident, ELFMAG);
    KERNEL(close, fd);
    for (size_t i = 0; i < sizeof head.parts / sizeof *head.parts; i++) found &= head.parts[i].p_type != PT_INTERP;
    return found;
}

/* True if the program ``path`` stays, whatever it is given; otherwise ``version`` is set as by read_mode(). */
static int is_left_alone(const char *path, unsigned *version) {
    for (const char *at = path; *at; at++)
        if (after(at, "/sbin/") || after(at, "/lib/apt/")) return 1; /* apt's helpers share its locks and its cache */
    unsigned mode = read_mode(path, version);
    if (!S_ISREG(mode) || mode & (S_ISUID | S_ISGID)) return 1;
    char name[22], *end = write_number(name, *version);
    *end++ = '.';
    write_number(end, KERNEL(getuid));
    return is_named(STATIC, name);
}

/* True if a shell, as onnode is one, would drop ``variable``: the exported functions of bash have such names. */
static int has_odd_name(const char *variable) {
    const char *at = variable;
    while (*at == '_' || ((*at | 32) >= 'a' && (*at | 32) <= 'z') || (at != variable && *at >= '0' && *at <= '9')) at++;
    return *at != '=' || at == variable;
}

/* True if the environment ``env`` or the current directory keeps any command here. */
static __attribute__((noinline)) int is_bound(list env) {
    /* fakeroot's daemon is on this node, and so are dpkg's locks and what its scripts set up */
    for (; env && *env; env++)
        if (has_odd_name(*env) || after(*env, "NOTIFY_SOCKET=") || after(*env, "FAKEROOTKEY=") || after(*env, "DPKG_MAINTSCRIPT_NAME=") ||
            after(*env, "DPKG_FRONTEND_LOCKED="))
            return 1;
    char directory[128]; /* can_move() has room for a longer one */
    return KERNEL(getcwd, directory, sizeof directory) > 0 && is_own(directory, 0);
}

/* True if onnode could not take the place of this process. These cases are rare, and need the C library. */
static int is_special_caller(int search, list env) {
    const char *service = find_variable(env, "SYSTEMD_EXEC_PID="), *started = (const char *)getauxval(AT_EXECFN);
    const char *own_path = find_variable(environ, "PATH="), *given_path = find_variable(env, "PATH=");
    if (getauxval(AT_SECURE) || getuid() != geteuid() || getgid() != getegid()) return 1; /* onnode would take up the real ones again */
    if (service && atoi(service) == getpid()) return 1;
    /* #!/usr/bin/env: the script has its node already */
    if (started && equal(program_invocation_short_name, "env") && !equal(last_part(started), "env")) return 1;
    return search && !equal(own_path ? own_path : "", given_path ? given_path : ""); /* onnode would search the other one */
}

/* True if a word of the command has the path of a file of this node, as it is written. */
static int names_own_file(list argv) {
    while (*++argv)
        for (const char *at = *argv; (at = find_path(*argv, at)); at++)
            if (is_own(at, 1)) return 1;
    return 0;
}

/* True if as much of the path ``name`` as exists leads to a directory of this node, or to a pipe or socket: both its ends must be on
 * one node. ``path`` is room to work in. To close a file that is open with O_PATH ends no lock. */
static int leads_to_own_file(const char *name, char path[static PATH_BYTES]) {
    char link[32] = "/proc/self/fd/", *end = memccpy(path, name, 0, PATH_BYTES);
    int fd = end ? -ENOENT : KERNEL(openat, AT_FDCWD, name, O_PATH | O_CLOEXEC);
    while (end && *path && (fd = KERNEL(openat, AT_FDCWD, path, O_PATH | O_CLOEXEC)) == -ENOENT)
        if ((end = strrchr(path, '/'))) *end = 0;
    if (fd < 0) return fd == -EMFILE || fd == -ENFILE || fd == -ENOMEM;
    write_number(link + strlen(link), fd);
    ssize_t length = readlink(link, path, PATH_BYTES - 1);
    unsigned mode = read_mode(link, &(unsigned){0});
    KERNEL(close, fd);
    path[length > 0 ? length : 0] = 0;
    return S_ISFIFO(mode) || S_ISSOCK(mode) || is_own(path, 0);
}

/* True if a command that has passed must_stay() would do on another node what it does here; frequent reasons against come first. */
static __attribute__((noinline)) int can_move(const char *path, int search, list argv, list env) {
    char directory[PATH_BYTES];
    if (KERNEL(prctl, PR_GET_NO_NEW_PRIVS) || KERNEL(getcwd, directory, sizeof directory) < 0 || *directory != '/') return 0;
    if (is_own(directory, 0) || is_own(path, 0)) return 0;
    for (int fd = 3; fd < 10; fd++) /* onnode passes on the first three, and finds the rare higher ones itself */
        if (!KERNEL(fcntl, fd, F_GETFD)) return 0;
    if (is_special_caller(search, env)) return 0;
    for (list word = argv; *word; word++) { /* FILE, -oFILE, --output=FILE, of=FILE */
        const char *name = word == argv ? path : *word, *value = strchr(name, '=');
        /* each name that is missing costs a call to the root's server: -Wall and -std=c99 are taken for none */
        if (*name == '-' && name[1] != '-' && name[1] != 'o' && !strchr(name, '/')) continue;
        if (*name == '-') name = name[1] == '-' ? "" : name + 2;
        if (leads_to_own_file(name, directory) || (value && leads_to_own_file(value + 1, directory))) return 0;
    }
    return !try_access(path, X_OK);
}

/* True if the table is complete, and of this network namespace: from another one the daemon's answer would not come back. */
static __attribute__((noinline)) int can_ask(void) {
    char network[64] = "";
    return KERNEL(readlinkat, AT_FDCWD, "/proc/self/ns/net", network, sizeof network - 1) > 0 && is_named(NETWORK, network);
}

/* What the daemon gets: the process of a job and its node, or the question where the next one should run. */
struct message {
    int pid; /* of a job that is started; ASK_EXEC: the sender becomes the job; ASK_SPAWN: its number follows */
    char node[12]; /* "guest": the job has come from another one; STATIC and its program's version: it stays */
};
enum { ASK_EXEC = 0, ASK_SPAWN = -1 };

/* Send a message; for a question true if the answer in ``message->node`` is another node's number, not "0". */
static int send_message(struct message *message) {
    static const struct sockaddr_un daemon = {AF_UNIX, SOCKET};
    const struct timeval patience = {10, 0}; /* a burst can leave the daemon of a slow node little of the processor */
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

/* Put a token back into the queue ``tokens``, with the number of the process that has used it, or 0. */
static void return_token(int tokens, long user) { KERNEL(msgsnd, tokens, &(long){user + 1}, 0, IPC_NOWAIT); }

/* Take a token, the daemon's answer "here" in advance; return its queue, or -1 if none is free. Who ``executes`` may use its own again. */
static int take_token(int executes) {
    long type = 0, tokens = KERNEL(msgget, TOKENS, 0);
    if (tokens < 0 || KERNEL(msgrcv, tokens, &type, 0, 0, IPC_NOWAIT | MSG_NOERROR) < 0) return -1;
    long user = type - 1;
    if (!user || KERNEL(getpgid, user) < 0 || (executes && user == KERNEL(getpid))) return tokens;
    return_token(tokens, user); /* it still runs */
    return -1;
}

/* A command runs here as it is, here with the mark, or with it on another node. */
enum { UNCHANGED, HERE, THERE };

/* Ask where the command runs; it stands apart, since programs that are not levelled must not need its room on the stack. */
static __attribute__((noinline)) int ask_place(const char *file, int search, list argv, list env, struct message *message) {
    unsigned version = 0;
    if (search && last_part(file) == file) {
        char *path = alloca(PATH_BYTES); /* only then: each further page of the stack costs a fault */
        if (find_program(file, environ, path, PATH_BYTES)) file = path;
    }
    if (last_part(file) == file || is_left_alone(file, &version) || names_own_file(argv)) return HERE;
    /* the daemon may just have started, after the first checks, or be removing its table */
    if (!can_ask() || must_stay(file, argv) || names_own_file(argv) || !can_move(file, search, argv, env) || !can_ask()) return HERE;
    if (!send_message(message)) return HERE;
    /* only now: to open a file costs a call to the root's server, and to close it ends the caller's POSIX locks on it */
    if (!is_static(file)) return THERE;
    *message->node = STATIC;
    write_number(message->node + 1, version);
    if (message->pid == ASK_EXEC) {
        message->pid = getpid();
        send_message(message);
    }
    return HERE;
}

/* Decide where ``file`` runs, which is searched in PATH with ``search``. For THERE ``message`` has the node.
 * If ``tokens`` is set to a queue, the caller returns a token to it. */
static int choose_place(const char *file, int search, list argv, list env, struct message *message, int *tokens) {
    if (!file) return UNCHANGED;
    const char *mark = find_variable(env, MARK), *self = program_invocation_short_name;
    int executes = message->pid == ASK_EXEC, place = HERE;
    /* The first three are onnode's marks: on all that a caller starts who is not levelled; on the command of one who is, there or here. */
    if (mark && equal(mark, "sent")) {
        place = is_named(LEVELS, last_part(file)) ? HERE : UNCHANGED;
    } else if (mark && (equal(mark, "guest") || equal(mark, "here"))) { /* also without a table: a node that places nothing has guests */
        struct message arrival = {getpid(), "0"};
        if (*mark == 'g') strcpy(arrival.node, mark);
        if (executes && !getauxval(AT_SECURE)) send_message(&arrival);
    } else if (!(mark || is_named(LEVELS, self + (*self == '-')) || is_named(LEVELS, last_part(file)))) {
        place = UNCHANGED;
    } else if (!must_stay(file, argv) && (*tokens = take_token(executes)) < 0 && !is_bound(env)) {
        place = ask_place(file, search, argv, env, message);
    }
    return !place || (place == HERE && mark && equal(mark, "1")) || getauxval(AT_SECURE) ? UNCHANGED : place;
}

/* Copy the environment to ``marked``, which has room for two more, with the mark.
 * A listed program has it from the beginning: the C library's system() and popen() pass these functions by. */
static list set_mark(list env, char **marked) {
    char **end = marked;
    for (; env && *env; env++)
        if (!after(*env, MARK)) *end++ = *env;
    end[0] = (char *)MARK "1";
    end[1] = 0;
    return marked;
}

/* Copy the command to ``there``, which has room for four more, as onnode's; its first word stays if it leads to the same file. */
static list set_command(const char *file, list argv, list env, char *node, char **there) {
    char path[PATH_BYTES];
    int same = !strchr(argv[0], '/') && find_program(argv[0], env, path, sizeof path) && !strcmp(path, file);
    there[0] = (char *)"onnode";
    there[1] = (char *)"--or-here";
    there[2] = node;
    there[3] = same ? argv[0] : (char *)file;
    memcpy(there + 4, argv + 1, count(argv) * sizeof *argv);
    return there;
}

/* The functions that execute a file; each that passes on environ is followed by its relative that takes an environment. */
enum function { EXECV, EXECVE, EXECVP, EXECVPE, FEXECVE, EXECVEAT, FUNCTIONS };
static const char names[FUNCTIONS][9] = {"execv", "execve", "execvp", "execvpe", "fexecve", "execveat"};

/* Their next definitions. All are null if those are the C library's: then system calls do the same for less. */
static void *next_functions[FUNCTIONS];
static int has_looked;

/* False if ``library`` surely defines none of them, by the Bloom filter with which the dynamic linker begins its own search. */
static int may_define_any(const struct link_map *library) {
    const ElfW(Dyn) *entry = library->l_ld;
    while (entry->d_tag != DT_GNU_HASH)
        if (entry++->d_tag == DT_NULL) return 1;
    ElfW(Addr) address = entry->d_un.d_ptr; /* not relocated where the section is read-only */
    const struct {
        Elf32_Word buckets, first_symbol, words, shift;
        ElfW(Addr) filter[];
    } *table = (void *)(address < library->l_addr ? address + library->l_addr : address);
    for (int i = 0; i < FUNCTIONS; i++) {
        Elf32_Word hash = 5381, bits = __ELF_NATIVE_CLASS;
        for (const char *at = names[i]; *at; at++) hash = hash * 33 + *at;
        ElfW(Addr) word = table->filter[hash / bits & (table->words - 1)];
        if ((word >> hash % bits) & (word >> (hash >> table->shift) % bits) & 1) return 1;
    }
    return 0;
}

/* At the program's start, since dlsym() takes a lock and may free memory. Most programs are spared its microseconds. */
static __attribute__((constructor, noinline)) void find_next_functions(void) {
    const struct link_map *library = _r_debug.r_map;
    int needed = 0;
    while (library && library->l_ld != _DYNAMIC) library = library->l_next;
    while (!needed && library && (library = library->l_next) && !equal(last_part(library->l_name), LIBC_SO))
        needed = may_define_any(library);
    for (int i = 0; needed && i < FUNCTIONS; i++) next_functions[i] = dlsym(RTLD_NEXT, names[i]);
    has_looked = 1;
}

/* The words of execveat(). */
struct opened {
    int directory;
    const char *path;
    int flags;
};

/* As execvpe(), which takes long to find: it is left all but the usual case. */
static __attribute__((noinline)) int execute_from_path(const char *file, list argv, list env) {
    char path[256];
    int is_name = last_part(file) == file;
    if (!is_name) KERNEL(execve, file, argv, env);
    for (const char *rest = is_name ? find_variable(environ, "PATH=") : 0; rest;) {
        rest = join_path(rest, file, path, sizeof path);
        if (!*path || KERNEL(execve, path, argv, env) != -ENOENT) break;
    }
    return ((typeof(execvpe) *)dlsym(RTLD_NEXT, "execvpe"))(file, argv, env);
}

/* Do what the next definition of ``function`` does; ``opened`` is for fexecve() and execveat(). */
static int pass_on(enum function function, const char *file, const struct opened *opened, list argv, list env) {
    if (!has_looked) find_next_functions(); /* called by a constructor that comes before ours */
    void *next = next_functions[function];
    if (next && function == EXECVEAT) return ((typeof(execveat) *)next)(opened->directory, opened->path, argv, env, opened->flags);
    if (next && function == FEXECVE) return ((typeof(fexecve) *)next)(opened->directory, argv, env);
    if (next && (function == EXECV || function == EXECVP)) return ((typeof(execv) *)next)(file, argv);
    if (next) return ((typeof(execve) *)next)(file, argv, env);
    if (opened) return (int)syscall(SYS_execveat, opened->directory, opened->path, argv, env, opened->flags);
    if (function == EXECVP || function == EXECVPE) return execute_from_path(file, argv, env);
    int error = -KERNEL(execve, file, argv, env);
    errno = error;
    return -1;
}

static int execute(enum function function, const char *file, const struct opened *opened, list argv, list env) {
    struct message message = {ASK_EXEC, ""};
    int search = function == EXECVP || function == EXECVPE;
    int tokens = -1, place = choose_place(file, search, argv, env, &message, &tokens);
    if (tokens >= 0) return_token(tokens, KERNEL(getpid));
    char *marked[place ? count(env) + 2 : 1], *there[place == THERE ? count(argv) + 4 : 1];
    if (place) env = set_mark(env, marked);
    if (place && (function == EXECV || function == EXECVP)) function++;
    /* returns if there is no onnode */
    if (place == THERE) pass_on(EXECVE, ONNODE, 0, set_command(file, argv, env, message.node, there), env);
    return pass_on(function, file, opened, argv, env);
}

PUBLIC int execve(const char *path, list argv, list env) { return execute(EXECVE, path, 0, argv, env); }
PUBLIC int execv(const char *path, list argv) { return execute(EXECV, path, 0, argv, environ); }
PUBLIC int execvp(const char *file, list argv) { return execute(EXECVP, file, 0, argv, environ); }
PUBLIC int execvpe(const char *file, list argv, list env) { return execute(EXECVPE, file, 0, argv, env); }

/* /proc has the name of an open file or directory; a deleted one is not found, and runs here. */
static int execute_opened(enum function function, int directory, const char *path, list argv, list env, int flags) {
    char link[32], name[PATH_BYTES] = "";
    const struct opened opened = {directory, path, flags};
    ssize_t length = 0;
    snprintf(link, sizeof link, "/proc/self/fd/%d", directory);
    if (*path != '/' && directory != AT_FDCWD) length = readlink(link, name, sizeof name - 1);
    if (length >= 0 && length + strlen(path) + 2 < sizeof name)
        snprintf(name + length, sizeof name - length, "%s%s", length && *path ? "/" : "", path);
    return execute(function, name, &opened, argv, env);
}
PUBLIC int execveat(int directory, const char *path, list argv, list env, int flags) {
    return execute_opened(EXECVEAT, directory, path, argv, env, flags);
}
PUBLIC int fexecve(int file, list argv, list env) { return execute_opened(FEXECVE, file, "", argv, env, AT_EMPTY_PATH); }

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
    return execute(EXECV, path, 0, argv, environ);
}
PUBLIC int execlp(const char *file, const char *first, ...) {
    COLLECT(argv, first, rest)
    va_end(rest);
    return execute(EXECVP, file, 0, argv, environ);
}
PUBLIC int execle(const char *path, const char *first, ...) {
    COLLECT(argv, first, rest)
    list env = va_arg(rest, list);
    va_end(rest);
    return execute(EXECVE, path, 0, argv, env);
}

static int spawn(int search, pid_t *pid, const char *file, const posix_spawn_file_actions_t *actions,
                 const posix_spawnattr_t *attributes, list argv, list env) {
    struct message message = {ASK_SPAWN, ""};
    pid_t own;
    int saved = errno, tokens = -1, place = choose_place(file, search, argv, env, &message, &tokens), failed = 1;
    errno = saved;
    static spawner *_Atomic found[2]; /* whoever writes it writes the same */
    if (!found[search]) found[search] = dlsym(RTLD_NEXT, search ? "posix_spawnp" : "posix_spawn");
    spawner *next = found[search];
    char *marked[place ? count(env) + 2 : 1], *there[place == THERE ? count(argv) + 4 : 1];
    pid = pid ? pid : &own;
    if (place) env = set_mark(env, marked);
    if (place == THERE) failed = next(pid, ONNODE, actions, attributes, set_command(file, argv, env, message.node, there), env);
    if (failed) failed = next(pid, file, actions, attributes, argv, env);
    if (tokens >= 0) return_token(tokens, failed ? 0 : *pid);
    if (!failed && *message.node) {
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
