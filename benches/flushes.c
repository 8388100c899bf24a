/* Runs a command, and delays each of its calls of fsync and fdatasync.
 *
 *   flushes FILE COMMAND...
 *
 * FILE contains one 64-bit number, the delay in nanoseconds, which a benchmark changes while the
 * command runs. The command keeps the process id of this program.
 *
 * The kernel reports the calls to a child process (see seccomp_unotify(2); Linux 5.19 or later).
 * Unlike a preloaded library, this also works for a static program. Even without a delay, each flush
 * takes two more context switches. */
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

/* The longest time for which a flush keeps waiting after the delay has been lowered. */
static const int64_t SLICE_NS = 20000000;
/* Each thread has at most one flush in progress. */
enum { MAX_FLUSHES = 1024 };

static volatile int64_t *delay_ns;
/* The flushes that wait, oldest first. */
static struct flush {
    uint64_t id;
    int64_t start_ns;
} waiting[MAX_FLUSHES];
static int count;

static int64_t now_ns(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * 1000000000LL + time.tv_nsec;
}

/* Returns the descriptor on which the kernel reports the flushes of this process. */
static int intercept_flushes(void) {
    struct sock_filter filter[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fsync, 2, 0),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fdatasync, 1, 0),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_USER_NOTIF),
    };
    struct sock_fprog program = {sizeof filter / sizeof *filter, filter};
    /* As with a real disk, only a fatal signal interrupts a flush. */
    int flags = SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV;
    /* Some kernels would otherwise slow the command down with mitigations for speculation. */
    flags |= SECCOMP_FILTER_FLAG_SPEC_ALLOW;
    prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    int listener = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &program);
    if (listener < 0) err(1, "cannot intercept flushes, which needs Linux 5.19 or later");
    return listener;
}

/* Lets the flushes proceed that have waited long enough. Returns the time until the next is due. */
static int64_t release(int listener) {
    while (count) {
        int64_t left_ns = *delay_ns - (now_ns() - waiting[0].start_ns);
        if (left_ns > 0) return left_ns;
        struct seccomp_notif_resp response = {waiting[0].id, .flags = SECCOMP_USER_NOTIF_FLAG_CONTINUE};
        /* This fails if the caller has been killed. */
        ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &response);
        memmove(waiting, waiting + 1, --count * sizeof *waiting);
    }
    return 0;
}

/* Delays the flushes until the process of the descriptor `command` has ended. */
static void supervise(int listener, int command) {
    struct pollfd sources[] = {{listener, POLLIN}, {command, POLLIN}};
    while (!sources[1].revents) {
        int64_t left_ns = release(listener);
        struct timespec timeout = {.tv_nsec = left_ns < SLICE_NS ? left_ns : SLICE_NS};
        if (ppoll(sources, 2, count ? &timeout : NULL, NULL) <= 0 || !sources[0].revents) continue;
        struct seccomp_notif call = {0};
        if (ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call)) continue;
        if (count == MAX_FLUSHES) errx(1, "too many flushes are in progress");
        waiting[count++] = (struct flush){call.id, now_ns()};
    }
}

int main(int argc, char **argv) {
    if (argc < 3) errx(2, "usage: flushes FILE COMMAND...");
    int file = open(argv[1], O_RDONLY | O_CLOEXEC);
    delay_ns = mmap(NULL, sizeof *delay_ns, PROT_READ, MAP_SHARED, file, 0);
    if (delay_ns == MAP_FAILED) err(1, "cannot map %s", argv[1]);
    int command = syscall(SYS_pidfd_open, getpid(), 0);
    if (command < 0) err(1, "cannot watch this process");
    int listener = intercept_flushes();
    switch (fork()) {
    case -1:
        err(1, "cannot start a process");
    case 0:
        supervise(listener, command);
        return 0;
    default:
        execvp(argv[2], argv + 2);
        err(1, "cannot run %s", argv[2]);
    }
}
