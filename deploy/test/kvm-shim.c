/* Preloaded into the QEMU that emulates a host with KVM (kvm-hosts.sh).
 *
 * 1. Whichever processor loads its floating-point state also rewrites the first
 *    processor's flags, without a lock. If that one enters or leaves a guest just
 *    then, host and guest get each other's state. The write serves a mode of
 *    MS-DOS, so its function is made to return at once. kvm-check.c shows the fault.
 * 2. The host's time passes SLOWER times more slowly. Each exit from a guest empties
 *    the emulator's caches, so on a slow machine the timer ticks of host and guests
 *    leave little time for anything else. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <err.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdint.h>
#include <sys/mman.h>
#include <time.h>

#define SECOND 1000000000
#define NEXT(name) static __typeof__(name) *next; if (!next) next = dlsym(RTLD_NEXT, #name)

static __attribute__((constructor)) void leave_flags_alone(void) {
	unsigned char *function = dlsym(RTLD_DEFAULT, "cpu_clear_ignne");
	if (!function)
		return;
	void *page = (void *)((uintptr_t)function & -4096);
	if (mprotect(page, 4096, PROT_READ | PROT_WRITE | PROT_EXEC))
		err(1, "kvm-shim: change QEMU's code");
	*function = 0xc3; /* ret */
}

static struct timespec scaled(const struct timespec *t, int times, int divisor) {
	__int128 ns = ((__int128)t->tv_sec * SECOND + t->tv_nsec) * times / divisor;
	return (struct timespec){ns / SECOND, ns % SECOND};
}

int clock_gettime(clockid_t clock, struct timespec *now) {
	NEXT(clock_gettime);
	int failed = next(clock, now);
	if (!failed && clock == CLOCK_MONOTONIC)
		*now = scaled(now, 1, SLOWER);
	return failed;
}

int ppoll(struct pollfd *fds, nfds_t n, const struct timespec *timeout, const sigset_t *mask) {
	NEXT(ppoll);
	if (!timeout)
		return next(fds, n, timeout, mask);
	struct timespec real = scaled(timeout, SLOWER, 1);
	return next(fds, n, &real, mask);
}

int pthread_cond_timedwait(pthread_cond_t *cond, pthread_mutex_t *mutex, const struct timespec *deadline) {
	struct timespec real = scaled(deadline, SLOWER, 1);
	return pthread_cond_clockwait(cond, mutex, CLOCK_MONOTONIC, &real); /* the clock of all of QEMU's conditions */
}
