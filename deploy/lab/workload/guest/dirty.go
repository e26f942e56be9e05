package guest

import (
	"encoding/binary"
	"fmt"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// This file is a load inside the lab's VM that finds pages which a checkpoint has missed.

// dirty keeps memory changing. text is the number of MiB, from "colod.dirty=MIB" on the kernel's
// command line. Each pass writes a number to every page, having checked that the page holds that of
// the pass before. A page that is wrong, which a checkpoint would have missed, is reported on the
// console, once.
func dirty(text string) {
	mem := toChange(text)
	if mem == nil {
		return
	}
	for pass, wrong := uint64(0), false; ; pass++ {
		for i := 0; i < len(mem); i += page {
			if got := binary.NativeEndian.Uint64(mem[i:]); got != pass && !wrong {
				wrong = true
				fmt.Printf("%s: page %d holds %d in pass %d\n", DirtyWrong, i/page, got, pass)
			}
			binary.NativeEndian.PutUint64(mem[i:], pass+1)
		}
		if pass == 0 {
			fmt.Println(DirtyReady)
		}
		time.Sleep(dirtyPause)
	}
}

const page = 4096

// toChange maps as many MiB of memory as the number in text says. It returns nil if there is
// nothing to change.
func toChange(text string) []byte {
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		return nil
	}
	mem, err := unix.Mmap(-1, 0, n<<20, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		fmt.Printf("colod-guest: no memory to change: %v\n", err)
		return nil
	}
	return mem
}

// What dirty says on the console.
const (
	DirtyReady = "colod-guest: memory changes"
	DirtyWrong = "colod-guest: memory is wrong"
)

// dirtyPause is how long the VM rests between two passes over its memory.
const dirtyPause = 20 * time.Millisecond
