package qmp

import (
	"slices"
	"strings"
	"testing"
	"time"

	"colod/internal/test/must"
	"colod/qmp/qmptest"
	"colod/qmp/relay"
)

// TestSteadyCPU: no VM with KVM runs its timers by the time stamp counter, whatever the model has.
// A copy gets what the VM was launched with, also if its QEMU was adopted.
func TestSteadyCPU(t *testing.T) {
	const off = ",tsc-deadline=off,invtsc=off"
	for cpu, want := range map[string]string{
		"":                               "host" + off,
		"qemu64":                         "qemu64" + off,
		"Skylake-Server-v4,-rdrand,+aes": "Skylake-Server-v4,-rdrand,+aes" + off,
		"host,+tsc-deadline,tsc_deadline=on,invtsc,-invtsc,tsc-frequency=2000000000": "host,tsc-frequency=2000000000" + off,
	} {
		c := QEMUConfig{Name: "g", Accel: KVM, CPU: cpu, Memory: 64 << 20, RunDir: "/run/g"}
		must.OK(t, c.complete())
		if got := cpuArgument(append([]string{"qemu"}, c.args(false)...)); got != want {
			t.Errorf("%q: QEMU gets %q, want %q", cpu, got, want)
		}
		c.SameCPU = true
		if got := cpuArgument(append([]string{"qemu"}, c.args(true)...)); got != c.CPU {
			t.Errorf("%q: the copy's QEMU gets %q", c.CPU, got)
		}
		c.SameCPU, c.Accel = false, TCG
		if !slices.Contains(c.args(false), c.CPU) {
			t.Errorf("%q: an emulated guest gets another processor: %q", c.CPU, c.args(false))
		}
	}
	c := QEMUConfig{Accel: TCG, CPU: "qemu64,hv_time,+ssse3,hv-spinlocks=0x1fff"}
	if got := c.cpu(); got != "qemu64,+ssse3" {
		t.Errorf("an emulated guest gets what only KVM has: %q", got)
	}
	if got := cpuArgument([]string{"qemu", "-cpu", "host", "--cpu", "EPYC", "-cpu"}); got != "EPYC" {
		t.Errorf("the last complete -cpu is %q", got)
	}
}

// TestRealProcessor: QEMU knows the flags by these names, and tells them.
func TestRealProcessor(t *testing.T) {
	cfg := testConfig(t, "p")
	cfg.CPU = SteadyCPU("Skylake-Client-v1")
	v := launch(t, cfg, false)
	p, err := v.Processor(t.Context())
	must.OK(t, err)
	if want := (Processor{Accel: "tcg", CPU: cfg.CPU, Vendor: "GenuineIntel", Lacks: p.Lacks}); p != want || !strings.Contains(p.Lacks, "rtm") {
		t.Errorf("got %+v, want %+v without rtm", p, want)
	}
	cfg = testConfig(t, "s")
	cfg.CPU = p.CPU + ",-" + strings.ReplaceAll(p.Lacks, ", ", ",-")
	if p, err = launch(t, cfg, false).Processor(t.Context()); err != nil || p.Lacks != "" {
		t.Errorf("without those features: %+v, %v", p, err)
	}
}

// TestUsesKVM: a QEMU is only asked with a command that it has, and has not deprecated.
func TestUsesKVM(t *testing.T) {
	for _, c := range []struct {
		version, command, answer string
		want                     bool
	}{
		{`"minor": 1, "major": 10`, "query-kvm", `{"enabled": true, "present": true}`, true},
		{`"minor": 2, "major": 10`, "query-accelerators", `{"enabled": "tcg", "present": ["kvm", "tcg"]}`, false},
		{`"minor": 2, "major": 11`, "query-accelerators", `{"enabled": "kvm", "present": ["kvm", "tcg"]}`, true},
	} {
		greeting := strings.Replace(qmptest.Greeting, `"minor": 2, "major": 7`, c.version, 1)
		ctx := testContext(t, 30*time.Second)
		m, err := Dial(ctx, qmptest.Serve(t, greeting, func(conn *qmptest.Conn, cmd qmptest.Command) {
			if cmd.Name == c.command {
				_ = conn.Return(cmd, c.answer)
			} else {
				_ = conn.Fail(cmd, "CommandNotFound", "no such command")
			}
		}), nil)
		must.OK(t, err)
		if got, err := m.UsesKVM(ctx); got != c.want || err != nil {
			t.Errorf("%s: %v, %v", c.version, got, err)
		}
		m.Close()
	}
}

// TestRealWithoutDeprecatedCommands: a VM is described, protected and taken over by QEMUs that
// refuse what a later release may remove.
func TestRealWithoutDeprecatedCommands(t *testing.T) {
	ctx := testContext(t, 2*time.Minute)
	start := func(name string, incoming bool) *QEMU {
		cfg := testConfig(t, name)
		cfg.Args = []string{"-compat", "deprecated-input=reject,deprecated-output=hide"}
		v := launch(t, cfg, incoming)
		_, err := v.Processor(ctx)
		must.OK(t, err)
		_, err = v.ReadMachine(ctx)
		must.OK(t, err)
		return v
	}
	x := protect(t, start("p", false), start("s", true), relay.Options{})
	_, err := x.p.Checkpoint(ctx)
	must.OK(t, err)
	killNow(t, x.p)
	x.cut()
	_, err = x.s.LostHeartbeat(ctx)
	must.OK(t, err)
	if status, err := x.s.QueryStatus(ctx); err != nil || !status.Running {
		t.Errorf("after the takeover: %+v, %v", status, err)
	}
}
