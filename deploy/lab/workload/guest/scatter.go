package guest

import (
	"encoding/binary"
	"fmt"
	"time"
)

// scatter is a load inside the lab's VM that finds pages which a checkpoint has missed. text is its
// memory in MiB, from "colod.scatter=MIB" on the kernel's command line. The clock chooses the pages
// to write. So the two copies of the VM write to different pages, and a checkpoint has to undo what
// the secondary has written. Each pass begins with a look at all of them. A wrong page is reported
// on the console, once.
func scatter(text string) {
	mem := toChange(text)
	if mem == nil {
		return
	}
	written := make([]uint64, len(mem)/page) // what each page holds
	for wrong := false; ; time.Sleep(dirtyPause) {
		for i, want := range written {
			if got := binary.NativeEndian.Uint64(mem[i*page:]); got != want && !wrong {
				wrong = true
				fmt.Printf("%s: scattered page %d holds %d, not %d\n", DirtyWrong, i, got, want)
			}
		}
		for range len(written) / 64 {
			i := time.Now().Nanosecond() / 100 % len(written)
			written[i]++
			binary.NativeEndian.PutUint64(mem[i*page:], written[i])
		}
	}
}
