/* Writes a chain of random numbers to a disk, without end, and prints each link once it is synced:
 * "COUNT PREVIOUS NEXT". The two copies of a VM draw different numbers, so output from a state that
 * was lost breaks the chain. Before each write, the whole ring on the disk must equal that in memory.
 * So a write that is missing, or one from a state that was lost, ends the program. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>
#include <x86intrin.h>

enum { BLOCKS = 16, WORDS = 512, NOISE = 1 << 16 };
static unsigned long block[BLOCKS][WORDS] __attribute__((aligned(4096))), known[BLOCKS];
static volatile unsigned long noise[NOISE]; /* makes checkpoints last */

int main(int argc, char **argv) {
	int disk = open(argv[1], O_RDWR | O_DIRECT);
	unsigned long last = 0;
	if (pwrite(disk, block, sizeof block, 0) != sizeof block)
		return perror("clear"), 1;
	for (long count = 1;; count++) {
		if (pread(disk, block, sizeof block, 0) != sizeof block)
			return perror("read"), 1;
		for (int i = 0; i < BLOCKS; i++)
			if (block[i][0] != known[i])
				return printf("before write %ld, block %d has %lu, want %lu\n", count, i, block[i][0], known[i]), 1;
		int at = count % BLOCKS;
		unsigned long next = last * 6364136223846793005 + __rdtsc();
		block[at][0] = known[at] = next;
		if (pwrite(disk, block[at], sizeof *block, at * sizeof *block) != sizeof *block || fdatasync(disk))
			return perror("write"), 1;
		dprintf(1, "%ld %lu %lu\n", count, last, next);
		last = next;
		for (int i = 0; i < NOISE; i++)
			noise[i] = next = next * 6364136223846793005 + 1;
		usleep(10000);
	}
}
