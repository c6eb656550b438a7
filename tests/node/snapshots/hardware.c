// Preloaded into a node to fake bad hardware. A fault is on while a file of its name exists in $FAULTS.
#define _GNU_SOURCE
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static int is_on(const char *fault) {
    char path[4096];
    snprintf(path, sizeof path, "%s/%s", getenv("FAULTS"), fault);
    return access(path, F_OK) == 0;
}

// Files in /proc and /sys have no blocks.
static int is_on_disk(int fd) {
    struct stat status;
    return fstat(fd, &status) == 0 && S_ISREG(status.st_mode) && status.st_blocks > 0;
}

static void hang(void) {
    if (is_on("hang")) dprintf(2, "the disk hangs\n");
    while (is_on("hang")) usleep(10000);
}

ssize_t read(int fd, void *buffer, size_t length) {
    if (is_on_disk(fd)) hang();
    return syscall(SYS_read, fd, buffer, length);
}

int fsync(int fd) {
    hang();
    if (is_on("full")) {
        errno = ENOSPC;
        return -1;
    }
    char link[32], path[4096] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (readlink(link, path, sizeof path - 1) < 0) abort();
    dprintf(2, "fsync of %.8s\n", is_on_disk(fd) ? strrchr(path, '/') + 1 : "folder");
    return syscall(SYS_fsync, fd);
}

// The node calls flock without the C library, so these two faults are set up once, in the kernel.
__attribute__((constructor)) static void fake_locks(void) {
    if (!is_on("nolocks") && !is_on("smb")) return;

    int error = is_on("smb") ? EACCES : ENOLCK;
    int failing_operations = is_on("smb") ? LOCK_NB : LOCK_EX;
    struct sock_filter steps[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_flock, 0, 3),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args[1])),
        BPF_JUMP(BPF_JMP | BPF_JSET | BPF_K, failing_operations, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | error),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog filter = {sizeof steps / sizeof *steps, steps};
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) || prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter)) abort();
    dprintf(2, "locks are faked\n");
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    if (clock != CLOCK_REALTIME || !is_on("1970")) return syscall(SYS_clock_gettime, clock, time);
    *time = (struct timespec){0};
    return 0;
}
