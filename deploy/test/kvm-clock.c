/* Preloaded into the QEMU that emulates a host with KVM (kvm-hosts.sh): one of the host's seconds lasts DILATION real ones.
 *
 * A wake-up costs an emulated processor half a millisecond. In real time, the timers of one idle pair can use most of it, and
 * colod's limits expire during ordinary work. With a slow clock, the host sees a faster processor. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <poll.h>
#include <signal.h>
#include <stdint.h>
#include <time.h>

#define SECOND INT64_C(1000000000)
/* The kernel must not find deadlines by this clock expired. QEMU uses them here only to end idle threads. */
#define AHEAD (1000000000 * SECOND)

static int64_t join_time(const struct timespec *t) { return t->tv_sec * SECOND + t->tv_nsec; }
static struct timespec split_time(int64_t ns) { return (struct timespec){ns / SECOND, ns % SECOND}; }

int clock_gettime(clockid_t clock, struct timespec *now) {
	static typeof(clock_gettime) *real;
	if (!real)
		real = dlsym(RTLD_NEXT, "clock_gettime");
	int result = real(clock, now);
	if (result == 0 && clock == CLOCK_MONOTONIC)
		*now = split_time(AHEAD + join_time(now) / DILATION);
	return result;
}

int ppoll(struct pollfd *fds, nfds_t count, const struct timespec *limit, const sigset_t *mask) {
	static typeof(ppoll) *real;
	if (!real)
		real = dlsym(RTLD_NEXT, "ppoll");
	if (!limit || limit->tv_sec > 3600) /* it could overflow, and QEMU waits again if it wakes early */
		return real(fds, count, limit, mask);
	struct timespec longer = split_time(join_time(limit) * DILATION);
	return real(fds, count, &longer, mask);
}
