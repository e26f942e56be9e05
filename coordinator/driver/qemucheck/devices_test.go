package qemucheck

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"colod/qmp"
)

// machine is a fake QEMU that sends its RESET event a moment after it has answered, as QEMU does.
type machine struct {
	version  qmp.Version
	resetter *DeviceResetter
	silent   bool
	resets   int
}

func (m *machine) Version() qmp.Version { return m.version }

func (m *machine) SystemReset(context.Context) error {
	if !m.silent {
		time.AfterFunc(time.Millisecond, func() { m.resets++; m.resetter.ClaimResetEvent() })
	}
	return nil
}

func TestResetIsMadeOnlyWhenNothingIsLost(t *testing.T) {
	old, resetsItself := qmp.Version{Major: 10}, qmp.Version{Major: 11, Minor: 1}
	for name, c := range map[string]struct {
		version qmp.Version
		before  func(*DeviceResetter)
		wait    time.Duration
		resets  int
	}{
		"ordinary checkpoint":     {old, func(*DeviceResetter) {}, 0, 0},
		"after a reboot":          {old, (*DeviceResetter).NoteReboot, time.Second, 1},
		"long after a reboot":     {old, (*DeviceResetter).NoteReboot, bootStart, 0},
		"broken device":           {old, (*DeviceResetter).RequestReset, time.Minute, 1},
		"QEMU that resets itself": {resetsItself, (*DeviceResetter).RequestReset, 0, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			var r DeviceResetter
			qemu := &machine{version: c.version, resetter: &r}
			c.before(&r)
			time.Sleep(c.wait)
			ended, cancel := context.WithCancel(t.Context())
			cancel()
			for range 2 {
				if err := r.BeforeLoad(ended, qemu); err != nil || qemu.resets != c.resets || r.ResetPending() {
					t.Errorf("%s: %d resets, want %d: %v", name, qemu.resets, c.resets, err)
				}
			}
			if r.ClaimResetEvent() {
				t.Errorf("%s: the guest's own reboot is hidden", name)
			}
		})
	}
}

// TestResetThatDoesNotCome: the state must not be loaded, because the reset could follow it.
func TestResetThatDoesNotCome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r DeviceResetter
		r.RequestReset()
		if err := r.BeforeLoad(t.Context(), &machine{silent: true}); !errors.Is(err, context.DeadlineExceeded) || r.ClaimResetEvent() {
			t.Error(err)
		}
	})
}

func TestWatch(t *testing.T) {
	// A word is a look at the devices that it names, or a checkpoint. The outcome has a word for
	// each look.
	for name, c := range map[string]struct{ story, want string }{
		"broken in the primary too": {"rng rng rng", "- - -"},
		"repaired":                  {"rng rng,nic checkpoint rng", "- repair -"},
		"repaired twice":            {"- nic checkpoint - nic checkpoint -", "- repair - repair -"},
		"late checkpoint":           {"- nic nic checkpoint -", "- repair - -"},
		"no checkpoint":             {"- nic nic nic nic", "- repair - - replace"},
		"broken again":              {"- nic checkpoint nic nic", "- repair replace -"},
	} {
		var got []string
		w := DeviceWatch{Resetter: new(DeviceResetter)}
		w.Repairing = func(string) { got[len(got)-1] = "repair" }
		w.Broken = func(string) { got[len(got)-1] = "replace" }
		for word := range strings.FieldsSeq(c.story) {
			if word == "checkpoint" {
				w.Resetter.beginReset(&machine{})
				w.Resetter.ClaimResetEvent()
				continue
			}
			got = append(got, "-")
			w.judgeDevices(strings.FieldsFunc(word, func(c rune) bool { return c == ',' || c == '-' }))
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
