/* A library for LD_PRELOAD that measures the steps of a server's event loop.
 *
 * STEP_FILE names a file with one 64-bit number. It receives the longest CPU time, in nanoseconds,
 * that the main thread has used between two calls of epoll_wait. The benchmark resets it to 0. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <time.h>

/* Only the main thread runs the constructor, so this pointer is null on all other threads. */
static __thread volatile int64_t *longest;
static int64_t last;

__attribute__((constructor)) static void start(void) {
    int file = open(getenv("STEP_FILE"), O_RDWR);
    longest = mmap(0, sizeof *longest, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (longest == MAP_FAILED) abort();
}

int epoll_wait(int fd, struct epoll_event *events, int count, int timeout) {
    if (longest) {
        struct timespec time;
        clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
        int64_t now = time.tv_sec * 1000000000LL + time.tv_nsec;
        if (now - last > *longest) *longest = now - last;
        last = now;
    }
    return epoll_pwait(fd, events, count, timeout, 0);
}
