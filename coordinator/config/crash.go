package config

import (
	"fmt"
	"strings"
)

// This file handles the key vm.on_crash, which says what happens when the VM's operating system
// crashes or hangs: colod reboots the VM (reboot), or leaves it for a person (stay).

// RebootCrashed reports whether colod reboots a VM that has crashed.
func (vm *VM) RebootCrashed() bool { return vm.OnCrash == "reboot" }

// crash refuses keys and QEMU arguments that conflict with on_crash: reboot.
func (ck checker) crash(vm *VM, key string) {
	if !vm.RebootCrashed() {
		return
	}
	if vm.Adopt {
		ck.bad(key+".on_crash", "the program that starts the VM decides what follows a crash, because adopt is true", "write stay")
	}
	for i, a := range vm.Args {
		opt, value := "-"+strings.TrimLeft(a, "-"), ""
		if i+1 < len(vm.Args) {
			value = vm.Args[i+1]
		}
		why := ""
		switch {
		case opt == "-no-reboot", opt == "-action" && strings.Contains(value, "reboot=shutdown"):
			why = "with this argument, a reboot ends the VM"
		case opt == "-watchdog-action", opt == "-action" && (strings.Contains(value, "panic=") || strings.Contains(value, "watchdog=")):
			why = "colod decides what follows a crash, because on_crash is reboot"
		}
		if why != "" {
			ck.bad(fmt.Sprintf("%s.args[%d]", key, i), why, "remove it, or write on_crash: stay")
		}
	}
}
