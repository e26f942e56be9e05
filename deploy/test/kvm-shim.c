/* Preloaded into the QEMU that emulates a host with KVM (kvm-hosts.sh).
 *
 * Whichever processor loads its floating-point state also rewrites the first
 * processor's flags, without a lock. If that one enters or leaves a guest just
 * then, host and guest get each other's state. The write serves a mode of
 * MS-DOS, so its function is made to return at once. kvm-check.c shows the fault. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <err.h>
#include <stdint.h>
#include <sys/mman.h>

static __attribute__((constructor)) void leave_flags_alone(void) {
	unsigned char *function = dlsym(RTLD_DEFAULT, "cpu_clear_ignne");
	if (!function)
		return;
	void *page = (void *)((uintptr_t)function & -4096);
	if (mprotect(page, 4096, PROT_READ | PROT_WRITE | PROT_EXEC))
		err(1, "kvm-shim: change QEMU's code");
	*function = 0xc3; /* ret */
}
