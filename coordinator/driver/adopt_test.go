package driver

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"colod/coordinator/host/platform"
	"colod/coordinator/host/statedir"
	"colod/qmp"
)

// leftQEMU is a QEMU that an earlier colod has left. It stays in the last of its run states; "" is
// no answer.
type leftQEMU struct {
	platform.QEMU
	mode     string
	states   []string
	isKilled bool
}

func (v *leftQEMU) PID() int                   { return 1 }
func (v *leftQEMU) Remove() error              { return nil }
func (v *leftQEMU) Kill(context.Context) error { v.isKilled = true; return nil }

func (v *leftQEMU) QueryColo(context.Context) (qmp.ColoStatus, error) {
	return qmp.ColoStatus{Mode: v.mode}, nil
}

func (v *leftQEMU) QueryStatus(context.Context) (st qmp.Status, err error) {
	if st.Status, v.states = v.states[0], v.states[min(1, len(v.states)-1):]; st.Status == "" {
		err = qmp.ErrNoReply
	}
	return st, err
}

type leftPlatform struct {
	platform.Platform
	qemu platform.QEMU
}

func (p leftPlatform) AdoptQEMU(context.Context, string) (platform.QEMU, error) { return p.qemu, nil }

func TestHalfLoadedCopyIsNotAdopted(t *testing.T) {
	for name, c := range map[string]struct {
		qemu            leftQEMU
		isNoted, isLost bool
	}{
		"its load has failed":      {leftQEMU{mode: "secondary", states: []string{"colo"}}, false, true},
		"its load never began":     {leftQEMU{mode: "secondary", states: []string{"colo"}}, true, false},
		"its load ends":            {leftQEMU{mode: "secondary", states: []string{"colo", "prelaunch", "running"}}, false, false},
		"it does not answer":       {leftQEMU{mode: "secondary", states: []string{""}}, false, false},
		"a primary that is paused": {leftQEMU{mode: "primary", states: []string{"colo"}}, false, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := &Driver{platform: leftPlatform{qemu: &c.qemu}, dir: t.TempDir()}
			if c.isNoted {
				statedir.NoteUnloaded(d.dir)
			}
			if _, err := d.adoptIntactQEMU(t.Context()); errors.Is(err, qmp.ErrNoQEMU) != c.isLost || c.qemu.isKilled != c.isLost {
				t.Errorf("%s: %v, killed: %t", name, err, c.qemu.isKilled)
			}
		})
	}
}

func TestSilentCopyIsCheckedBeforeItTakesOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &Driver{platform: leftPlatform{qemu: &leftQEMU{mode: "secondary", states: []string{"", "colo"}}}, dir: t.TempDir()}
		qemu, _ := d.adoptIntactQEMU(t.Context())
		d.qemu.Store(&qemuHandle{QEMU: qemu})
		if err := d.freeQEMU(nil, true, func() {}); !errors.Is(err, qmp.ErrGuestEnded) {
			t.Errorf("the takeover: %v", err)
		}
	})
}
