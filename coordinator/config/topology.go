package config

import (
	"cmp"
	"fmt"
	"strconv"

	"colod/internal/util/lazyre"
)

// colod sets QEMU's option -smp itself, from the key vm.smp. This file checks the one form of -smp
// that vm.args may have too, which groups the VM's processors into sockets and threads.

var grouping = lazyre.New(`^sockets=([1-9]\d{0,2})(?:,threads=([1-9]))?$`)

// topology reports whether a value of -smp only groups the processors, and checks that vm.smp fills
// the groups. QEMU merges it with colod's own -smp, and works out the cores.
func (ck checker) topology(vm *VM, value, key string) bool {
	m := grouping().FindStringSubmatch(value)
	if m == nil {
		return false
	}
	sockets, _ := strconv.Atoi(m[1]) // they are digits
	threads, _ := strconv.Atoi(cmp.Or(m[2], "1"))
	if vm.SMP%(sockets*threads) != 0 {
		ck.bad(key+".smp", fmt.Sprintf("%d processors do not fit -smp %s in args", vm.SMP, value), fmt.Sprintf("use a multiple of %d, or change args", sockets*threads))
	}
	return true
}
