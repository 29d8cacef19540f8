/* A FUSE file system of one file, which passes requests to an image after a delay, has bad sectors, and can die.
 * Each request has its own thread, so the delays overlap. Seeks and transfers do not: they queue, as on a hard disk.
 *
 *     loop_disks IMAGE FAULTS MOUNT_POINT
 *
 * MOUNT_POINT is a regular file. FAULTS holds a `struct faults`, which may be overwritten at any time.
 * The image is never synced, so that the speed of the disk below it does not count.
 */

#define FUSE_USE_VERSION 312

#include <errno.h>
#include <fcntl.h>
#include <fuse.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

/* More than a loop device's queue of 128 requests. */
#define MAX_REQUESTS 256
#define THREAD_OPTIONS "-omax_threads=256,max_idle_threads=256"
#define SECTOR_BYTES 4096
/* Requests this close to the last need no seek, because a disk reorders them, and threads here swap them. */
#define NEAR_BYTES (16 << 20)

struct faults {
    uint32_t read_us;
    uint32_t flush_us;
    atomic_uint failed_reads;
    uint32_t seek_us;
    /* 0 if seeks and transfers take no time. */
    uint32_t bytes_per_us;
    /* The error number of a read of a bad sector. */
    uint32_t medium_error;
    /* Unless it is 0, the error number of every request. */
    uint32_t device_error;
    /* The time that seeks and transfers have taken so far. It wraps. */
    uint32_t busy_us;
    /* One for each sector of the image. */
    uint8_t is_bad[];
};

static int image;
static volatile struct faults *faults;

static void delay(uint32_t microseconds) {
    if (microseconds > 0) {
        usleep(microseconds);
    }
}

/* Waits for the earlier requests, for a seek unless this one continues the last, and for the transfer. */
static void move_head(size_t size, off_t offset) {
    static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
    static int64_t busy_until_us;
    static off_t position;
    uint32_t bytes_per_us = faults->bytes_per_us;
    if (bytes_per_us == 0) {
        return;
    }
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    int64_t now_us = now.tv_sec * 1000000LL + now.tv_nsec / 1000;
    pthread_mutex_lock(&lock);
    int64_t start_us = busy_until_us > now_us ? busy_until_us : now_us;
    int is_near = llabs(offset - position) <= NEAR_BYTES;
    int64_t end_us = start_us + (is_near ? 0 : faults->seek_us) + size / bytes_per_us;
    faults->busy_us += end_us - start_us;
    busy_until_us = end_us;
    position = offset + size;
    pthread_mutex_unlock(&lock);
    delay(end_us - now_us);
}

static int result_of(ssize_t returned) {
    return returned < 0 ? -errno : (int)returned;
}

static void *on_init(struct fuse_conn_info *connection, struct fuse_config *config) {
    /* By default, the kernel sends only twelve asynchronous requests at a time. */
    connection->max_background = MAX_REQUESTS;
    connection->congestion_threshold = MAX_REQUESTS;
    return NULL;
}

static int on_getattr(const char *path, struct stat *status, struct fuse_file_info *file) {
    return result_of(fstat(image, status));
}

static int on_read(const char *path, char *data, size_t size, off_t offset, struct fuse_file_info *file) {
    if (faults->device_error) {
        return -(int)faults->device_error;
    }
    delay(faults->read_us);
    move_head(size, offset);
    for (off_t sector = offset / SECTOR_BYTES; sector * SECTOR_BYTES < offset + (off_t)size; sector++) {
        if (faults->is_bad[sector]) {
            faults->failed_reads++;
            return -(int)faults->medium_error;
        }
    }
    return result_of(pread(image, data, size, offset));
}

/* Like a disk that remaps it, this heals a bad sector only if it is wholly written. */
static int on_write(const char *path, const char *data, size_t size, off_t offset, struct fuse_file_info *file) {
    if (faults->device_error) {
        return -(int)faults->device_error;
    }
    move_head(size, offset);
    int written = result_of(pwrite(image, data, size, offset));
    off_t first = (offset + SECTOR_BYTES - 1) / SECTOR_BYTES;
    for (off_t sector = first; (sector + 1) * SECTOR_BYTES <= offset + written; sector++) {
        faults->is_bad[sector] = 0;
    }
    return written;
}

static int on_fsync(const char *path, int is_data_only, struct fuse_file_info *file) {
    if (faults->device_error) {
        return -(int)faults->device_error;
    }
    delay(faults->flush_us);
    return 0;
}

int main(int count, char **arguments) {
    static const struct fuse_operations operations = {
        .init = on_init, .getattr = on_getattr, .read = on_read, .write = on_write, .fsync = on_fsync,
    };
    if (count != 4) {
        fputs("usage: loop_disks IMAGE FAULTS MOUNT_POINT\n", stderr);
        return 2;
    }
    /* Otherwise the mounts would outlive a check that was killed. SIGTERM lets libfuse close its connection first:
     * the exit of a namespace's last process unmounts the ext4, whose writes would wait forever for that process. */
    prctl(PR_SET_PDEATHSIG, SIGTERM);
    image = open(arguments[1], O_RDWR);
    int shared = open(arguments[2], O_RDWR);
    faults = mmap(NULL, lseek(shared, 0, SEEK_END), PROT_READ | PROT_WRITE, MAP_SHARED, shared, 0);
    if (image < 0 || faults == MAP_FAILED) {
        perror("cannot open IMAGE or FAULTS");
        return 1;
    }
    char *options[] = {arguments[0], "-f", THREAD_OPTIONS, arguments[3]};
    return fuse_main(4, options, &operations, NULL);
}
