package config

import (
	"strings"
	"testing"
)

// TestOnCrash: what stands against a reboot by colod is refused with the cure.
func TestOnCrash(t *testing.T) {
	for _, c := range []struct{ vm, args, want string }{
		{"on_crash: reboot, ", "", ""},
		{"on_crash: stay, adopt: true, ", "-no-reboot, ", ""},
		{"on_crash: restart, ", "", "vm.on_crash"},
		{"on_crash: reboot, adopt: true, ", "", "vm.on_crash: the program that starts the VM decides"},
		{"on_crash: reboot, ", "-no-reboot, ", "vm.args[0]: with this argument, a reboot ends the VM"},
		{"on_crash: reboot, ", "-action, 'reboot=shutdown', ", "vm.args[0]: with this argument, a reboot ends the VM"},
		{"on_crash: reboot, ", "-action, 'shutdown=pause', ", ""},
		{"on_crash: reboot, ", "--watchdog-action, poweroff, ", "vm.args[0]: colod decides what follows a crash"},
	} {
		text := strings.Replace(good, "vm: {", "vm: {"+c.vm, 1)
		text = strings.Replace(text, "args: [", "args: ["+c.args, 1)
		cfg, err := Parse("x.yaml", []byte(text))
		switch {
		case c.want == "" && err != nil, c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)):
			t.Errorf("%s%s: %v", c.vm, c.args, err)
		case err == nil && cfg.Pairs[0].VM.RebootCrashed() != strings.Contains(c.vm, "reboot"):
			t.Errorf("%s: %q", c.vm, cfg.Pairs[0].VM.OnCrash)
		}
	}
}
