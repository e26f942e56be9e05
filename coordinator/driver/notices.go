package driver

import (
	"slices"
	"time"

	"colod/coordinator/driver/qemucheck"
	"colod/coordinator/pair"
	"colod/coordinator/site/placement"
)

// This file sends and takes notices. These are messages between the two drivers that the pair
// machines do not see: QEMU's version, a reboot of the VM, and the cause of a loss. It also keeps a
// VM away from hosts whose QEMU version has failed to work with the primary's.
//
// A session (type protection) is the time in which one primary and one secondary belong together,
// and s.With is its other host (sessions.go). In the state Syncing, the VM is being copied to a new
// secondary.

// sendNotice sends a notice to the session's other host, if there is a session. Any goroutine may
// call it.
func (d *Driver) sendNotice(s *protection, n qemucheck.Notice) {
	if s != nil && s.Ctx.Err() == nil {
		n.Session = s.Name
		d.network.Send(s.With, d.cfg.Name, qemucheck.NoticeKind, n)
	}
}

// takeNotice handles a notice from another host. It is called on the connection's goroutine, so
// that a reboot is known before its checkpoint arrives.
func (d *Driver) takeNotice(from string, body []byte) error {
	n, err := qemucheck.DecodeNotice(body)
	if err == nil && n.Cause != "" { // the session may have ended here already
		now := time.Now()
		d.loop.box.post(func() { d.teller.narrator.TakeCause(now, from, n.Session, n.Cause) })
	}
	s, h := d.Sessions.shared.Load(), d.qemu.Load()
	// The rest of a notice counts only for the present session, from its other host, and while a
	// QEMU runs here.
	if err != nil || s == nil || h == nil || s.With != from || s.Name != n.Session {
		return err
	}
	if n.QEMU != "" {
		s.secondaryQEMU.Store(&n.QEMU)
	}
	if n.Rebooted {
		h.resetter.NoteReboot()
	}
	return nil
}

// judgeVersions counts the attempts to copy the VM that one of the two QEMUs has ended. It must see
// each event before the pair machine does, because the pair machine leaves Syncing at the first
// sign of a failure.
func (d *Driver) judgeVersions(ev pair.Event) {
	s := d.Sessions.present
	var session, cause string
	switch ev := ev.(type) {
	case pair.PeerUp:
		d.versions.Forget(ev.Peer)
	case pair.Copied:
		session, cause = ev.Session, ev.Err
	case pair.COLOExit:
		if s != nil {
			session, cause = s.Name, "QEMU ended COLO: "+ev.Reason
		}
	case pair.Received:
		switch msg := ev.Msg.(type) {
		case pair.PeerQEMUDied:
			session, cause = msg.Session, msg.Reason
			d.versions.ExplainFailure(ev.From, session, cause)
		case pair.COLOBroken:
			session, cause = msg.Session, msg.Reason
		}
	}
	// Only a failure of the present session counts, after QEMU was asked to copy the memory and
	// before the VM is protected.
	if cause == "" || s == nil || s.Name != session || !s.copying.Load() || d.loop.machine.State() != pair.Syncing {
		return
	}
	c := qemucheck.Copy{Session: session, Host: s.With, Primary: d.qemu.Load().version().String()}
	if v := s.secondaryQEMU.Load(); v != nil {
		c.Secondary = *v
	}
	d.versions.CountFailure(c, cause)
}

// dropOtherVersions returns the hosts whose QEMU version may work with the primary's, and the
// reason against each of the other hosts.
func (d *Driver) dropOtherVersions(primary string, all []placement.Facts) ([]placement.Facts, map[string]string) {
	refused := map[string]string{}
	return slices.DeleteFunc(all, func(f placement.Facts) bool {
		why := d.versions.Refusal(f.Name, primary)
		if why != "" {
			refused[f.Name] = why
		}
		return why != ""
	}), refused
}
