/* Runs on an emulated host with several processors, and fails if they disturb each other (kvm-shim.c):
 * the first one enters and leaves a guest, while the second one loads its floating-point state. */
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <linux/kvm.h>
#include <pthread.h>
#include <sched.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>

#define MUST(call) ({ long result = (long)(call); if (result == -1) err(2, "%s", #call); result; })

static pthread_barrier_t both;

static void begin_on(int processor) {
	cpu_set_t only;
	CPU_ZERO(&only);
	CPU_SET(processor, &only);
	MUST(sched_setaffinity(0, sizeof only, &only));
	pthread_barrier_wait(&both);
}

static void *load_state(void *unused) {
	char state[28];
	begin_on(1);
	__asm__ volatile("fnstenv %0" : "=m"(state));
	for (;;)
		__asm__ volatile("fldenv %0" : : "m"(state));
	return unused;
}

int main(void) {
	int vm = MUST(ioctl(MUST(open("/dev/kvm", O_RDWR)), KVM_CREATE_VM, 0));
	char *rom = (char *)MUST(mmap(0, 4096, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0));
	memcpy(rom + 0xff0, "\xe6\x10\xeb\xfc", 4); /* where a processor begins: write to a port, and do it again */
	struct kvm_userspace_memory_region top = {.guest_phys_addr = 0xfffff000, .memory_size = 4096, .userspace_addr = (long)rom};
	MUST(ioctl(vm, KVM_SET_USER_MEMORY_REGION, &top));
	int processor = MUST(ioctl(vm, KVM_CREATE_VCPU, 0));
	struct kvm_run *run = (void *)MUST(mmap(0, sizeof *run, PROT_READ | PROT_WRITE, MAP_SHARED, processor, 0));

	pthread_t second;
	pthread_barrier_init(&both, 0, 2);
	if (pthread_create(&second, 0, load_state, 0))
		errx(2, "there is no second thread");
	begin_on(0);
	for (int exits = 1; exits <= 2000; exits++) {
		MUST(ioctl(processor, KVM_RUN, 0));
		if (run->exit_reason != KVM_EXIT_IO)
			errx(1, "the guest has gone astray at its exit %d (reason %u)", exits, run->exit_reason);
	}
}
