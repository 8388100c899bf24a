/* A library for LD_PRELOAD that delays each flush, including a write with O_DSYNC or RWF_DSYNC.
 *
 * FLUSH_DELAY_FILE names a file with one 64-bit number, the delay in nanoseconds. The benchmark
 * changes it while the servers run. With 0, the library adds no system call. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

static volatile int64_t *delay_ns;

__attribute__((constructor)) static void start(void) {
    int file = open(getenv("FLUSH_DELAY_FILE"), O_RDONLY);
    delay_ns = mmap(0, sizeof *delay_ns, PROT_READ, MAP_SHARED, file, 0);
    if (delay_ns == MAP_FAILED) abort();
}

/* Sleeps in slices, so that a hung flush ends soon after the delay is lowered. */
static void delay(void) {
    const int64_t slice_ns = 20000000;
    for (int64_t slept = 0, left; (left = *delay_ns - slept) > 0; slept += slice_ns)
        nanosleep(&(struct timespec){.tv_nsec = left < slice_ns ? left : slice_ns}, 0);
}

/* O_SYNC includes the bit of O_DSYNC. */
static int is_synchronous(int fd, int flags) {
    return flags & (RWF_DSYNC | RWF_SYNC) || fcntl(fd, F_GETFL) & O_DSYNC;
}

#define DELAYED(result, name, parameters, arguments, flushes)           \
    result name parameters {                                            \
        static result(*original) parameters;                            \
        if (!original) original = dlsym(RTLD_NEXT, #name);              \
        if (delay_ns && *delay_ns && (flushes)) delay();                \
        return original arguments;                                      \
    }
#define WRITE(name, parameters, arguments, flags) \
    DELAYED(ssize_t, name, parameters, arguments, is_synchronous(fd, flags))

typedef const struct iovec *parts;

DELAYED(int, fsync, (int fd), (fd), 1)
DELAYED(int, fdatasync, (int fd), (fd), 1)
WRITE(write, (int fd, const void *data, size_t n), (fd, data, n), 0)
WRITE(writev, (int fd, parts data, int n), (fd, data, n), 0)
WRITE(pwrite, (int fd, const void *data, size_t n, off_t at), (fd, data, n, at), 0)
WRITE(pwrite64, (int fd, const void *data, size_t n, off64_t at), (fd, data, n, at), 0)
WRITE(pwritev, (int fd, parts data, int n, off_t at), (fd, data, n, at), 0)
WRITE(pwritev64, (int fd, parts data, int n, off64_t at), (fd, data, n, at), 0)
WRITE(pwritev2, (int fd, parts data, int n, off_t at, int how), (fd, data, n, at, how), how)
WRITE(pwritev64v2, (int fd, parts data, int n, off64_t at, int how), (fd, data, n, at, how), how)
