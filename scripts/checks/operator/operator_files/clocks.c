/* A library for LD_PRELOAD that steps the clocks of its own process, on x86-64.
 *
 * Two variables name files that each hold an int64_t of seconds, and may be overwritten at any time:
 *
 *     CLOCK_PASSED_FILE   is added to the wall clock and to the boot clock, as if the machine had been suspended
 *     CLOCK_ERROR_FILE    is added to the wall clock alone
 *
 * dulse calls the vDSO without the C library, so the process's private copy of the vDSO gets a jump to `stepped`.
 */

#define _GNU_SOURCE

#include <dlfcn.h>
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static const volatile int64_t *passed_s, *error_s;

static int stepped(clockid_t clock, struct timespec *time) {
    if (syscall(SYS_clock_gettime, clock, time) != 0)
        return -errno;
    if (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)
        time->tv_sec += *passed_s + *error_s;
    else if (clock == CLOCK_BOOTTIME)
        time->tv_sec += *passed_s;
    return 0;
}

static const volatile int64_t *map_seconds(const char *variable) {
    const char *path = getenv(variable);
    int file = path ? open(path, O_RDONLY) : -1;
    void *seconds = mmap(NULL, sizeof(int64_t), PROT_READ, MAP_SHARED, file, 0);
    if (seconds == MAP_FAILED)
        err(1, "cannot map %s", variable);
    close(file);
    return seconds;
}

__attribute__((constructor)) static void install(void) {
    passed_s = map_seconds("CLOCK_PASSED_FILE");
    error_s = map_seconds("CLOCK_ERROR_FILE");

    void *vdso = dlopen("linux-vdso.so.1", RTLD_LAZY | RTLD_NOLOAD);
    void *original = vdso ? dlsym(vdso, "__vdso_clock_gettime") : NULL;
    if (!original)
        errx(1, "the vDSO has no clock_gettime");

    /* movabs $stepped, %rax; jmp *%rax */
    unsigned char jump[] = {0x48, 0xb8, [10] = 0xff, 0xe0};
    uintptr_t target = (uintptr_t)stepped;
    memcpy(jump + 2, &target, sizeof target);
    /* Unlike mprotect, this also works where the kernel seals the vDSO. */
    int memory = open("/proc/self/mem", O_WRONLY);
    if (pwrite(memory, jump, sizeof jump, (off_t)original) != sizeof jump)
        err(1, "cannot patch the vDSO");
    close(memory);
}
