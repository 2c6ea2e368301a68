/* Four threads compute in step, and the first prints their sum: slowly, until the file "hurry" exists. The output is always the same. */
#include <pthread.h>
#include <stdio.h>
#include <unistd.h>

#define THREADS 4
#define STEPS 3000

static pthread_barrier_t barrier;
static double parts[THREADS];

static void *work(void *argument) {
    long own = (long)argument;
    static __thread double value;
    for (int step = 1; step <= STEPS; step++) {
        parts[own] = value = value * 0.999 + (own + 1.0) / step;
        pthread_barrier_wait(&barrier);
        if (!own) {
            printf("%d %.12f\n", step, parts[0] + parts[1] + parts[2] + parts[3]);
            fflush(stdout);
            if (access("hurry", F_OK)) usleep(500000);
        }
        pthread_barrier_wait(&barrier);
    }
    return NULL;
}

int main(void) {
    pthread_t threads[THREADS];
    pthread_barrier_init(&barrier, NULL, THREADS);
    for (long i = 1; i < THREADS; i++) pthread_create(&threads[i], NULL, work, (void *)i);
    work(0);
    for (int i = 1; i < THREADS; i++) pthread_join(threads[i], NULL);
    return 7;
}
