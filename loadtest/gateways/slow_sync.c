/* Preloaded into a node to slow down its disk. Each sync takes SYNC_DELAY_US longer. While the file
 * SYNC_STALL_FILE exists, syncs block, and append a byte to it to show that they did. */

#include <fcntl.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int slow_sync(long call, int fd) {
    const char *stall = getenv("SYNC_STALL_FILE");
    const char *delay = getenv("SYNC_DELAY_US");
    int marker = stall ? open(stall, O_WRONLY | O_APPEND | O_CLOEXEC) : -1;
    if (marker >= 0) {
        if (write(marker, ".", 1) != 1) abort();
        close(marker);
        while (access(stall, F_OK) == 0) usleep(10000);
    }
    if (delay) usleep(atoi(delay));
    return syscall(call, fd);
}

int fsync(int fd) { return slow_sync(SYS_fsync, fd); }

int fdatasync(int fd) { return slow_sync(SYS_fdatasync, fd); }
