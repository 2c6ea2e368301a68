/* A library that prints the name and the command of each call that executes a file, and passes it on, as snoopy does. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <spawn.h>
#include <stdio.h>
#include <unistd.h>

typedef char *const *list;

#define LOGGED(name, parameters, ...) \
    int name parameters { \
        dprintf(1, #name " %s\n", argv[0]); \
        return ((typeof(name) *)dlsym(RTLD_NEXT, #name))(__VA_ARGS__); \
    }
#define OF_SPAWN \
    (pid_t *pid, const char *file, const posix_spawn_file_actions_t *actions, const posix_spawnattr_t *attributes, list argv, list env)

LOGGED(execv, (const char *file, list argv), file, argv)
LOGGED(execve, (const char *file, list argv, list env), file, argv, env)
LOGGED(execvp, (const char *file, list argv), file, argv)
LOGGED(execvpe, (const char *file, list argv, list env), file, argv, env)
LOGGED(fexecve, (int file, list argv, list env), file, argv, env)
LOGGED(execveat, (int directory, const char *file, list argv, list env, int flags), directory, file, argv, env, flags)
LOGGED(posix_spawn, OF_SPAWN, pid, file, actions, attributes, argv, env)
LOGGED(posix_spawnp, OF_SPAWN, pid, file, actions, attributes, argv, env)

#ifdef EARLY /* before the constructor of a library that is listed before this one */
static __attribute__((constructor)) void execute_early(void) { execle("/bin/true", "early", (char *)0, (char *[]){0}); }
#endif
