package scale

import (
	"time"

	"colod/bench/rig"
	"colod/deploy/lab"
	"colod/deploy/lab/workload/guest"
	"colod/internal/sys/procstat"
	"colod/internal/util/bounded"
)

// This file measures the loss of a primary: how long clients wait, and how long the VM stays
// unprotected. A row is one measurement (scale.go), and a subject is the VM under test
// (subject.go). "Peer" and "chain" both mean QEMU's own COLO (package qemucolo).

const (
	smallMemory = 256 * mib
	// afterwards is how long the client goes on asking a VM that is protected again.
	afterwards = 300 * time.Millisecond
	// detection is the default heartbeat.timeout.
	detection = 250 * time.Millisecond
)

func lossTitle(memory, used int64, fault string) string {
	title := sizeWords(memory)
	if used > 0 {
		title += ", " + sizeWords(used) + " used"
	}
	if fault == lab.KillHost {
		title += ", host lost"
	}
	return title
}

// lossRow loses the primary of a VM that has written so much of its memory, and waits for its
// protection.
func lossRow(memory, used int64, fault string) row {
	name := "loss-large"
	switch {
	case fault == lab.KillHost:
		name = "loss-host"
	case used > 0:
		name = "loss-used"
	case memory == smallMemory:
		name = "loss-small"
	}
	return row{name, recoveryTable, lossTitle(memory, used, fault), 2 * time.Minute, func(t *rig.TB, s *subject, add addFunc) {
		if used > 0 {
			f := s.newFile(guest.InMemory)
			t.Must(s.lab.Files().Write(t.Context(), f, used, 0))
			defer func() { t.Must(s.lab.Files().Remove(t.Context(), f)) }()
		}
		s.openWindow(t)
		before, p := s.awaitProtected(t, 0), rig.StartProbe(t, s.lab)
		finishConnecting := s.watchNewConnections(t, add, fault)
		t.Must(bounded.Sleep(t.Context(), afterwards))
		began := time.Now()
		_, err := s.lab.Fault(t.Context(), fault, before.Speaker)
		t.Must(err)
		lost := time.Now()
		if fault == lab.KillHost {
			s.awaitTakeover(t, before)
			_, err := s.lab.Fault(t.Context(), lab.Heal, "")
			t.Must(err)
		}
		finishConnecting() // after the host's return, which must not wait for a repeated SYN
		st := s.awaitProtected(t, before.Generation)
		took := time.Since(began)
		t.Must(bounded.Sleep(t.Context(), afterwards))
		all := p.Stop(t)
		add(takeoverWaitMS, rig.LongestWait(rig.UntilFirstAfter(all, lost)))
		add(longestWaitMS, rig.LongestWait(all))
		add(unprotectedS, took.Seconds())
		add(checkpointCount, float64(len(s.pausesSince(t, began))))
		pid, err := s.lab.FindQEMU(st.Standby)
		t.Must(err)
		add(residentMiB, resident(t, pid))
	}}
}

// watchNewConnections starts a client that opens connections, if the fault is a host's loss. Call
// finish after the takeover. It records that client's longest wait.
func (s *subject) watchNewConnections(t *rig.TB, add addFunc, fault string) (finish func()) {
	if fault != lab.KillHost {
		return func() {}
	}
	p := rig.StartConnectingProbe(t, s.lab)
	return func() { add(newConnectionMS, rig.LongestWait(p.Stop(t))) }
}

func (s *subject) awaitTakeover(t *rig.TB, before *lab.Status) {
	t.Must(bounded.Poll(t.Context(), 20*time.Millisecond, func() (bool, error) {
		st, err := s.lab.Status(t.Context())
		return err == nil && st.Speaker != before.Speaker, nil
	}))
}

// peerLossRow is the lossRow of QEMU's own COLO. That cannot protect a VM again, so the row
// measures its first protection. A small VM then loses its primary.
func peerLossRow(memory, used int64, fault string) row {
	r := lossRow(memory, used, fault)
	r.measure = func(t *rig.TB, s *subject, add addFunc) {
		s.isSpent = true
		add(unprotectedS, s.firstCopyTook.Seconds())
		add(residentMiB, resident(t, s.chain.Secondary.PID()))
		longest := s.firstCopyWait
		if memory == smallMemory {
			wait := s.measurePeerTakeover(t, add, fault)
			add(takeoverWaitMS, wait)
			longest = max(longest, wait)
		}
		add(longestWaitMS, longest)
	}
	return r
}

// measurePeerTakeover returns an open connection's wait in ms.
func (s *subject) measurePeerTakeover(t *rig.TB, add addFunc, fault string) float64 {
	p, finishConnecting := rig.StartProbe(t, s.lab), s.watchNewConnections(t, add, fault)
	t.Must(bounded.Sleep(t.Context(), afterwards))
	s.loseChainPrimary(t, fault)
	finishConnecting()
	return rig.LongestWait(p.Stop(t))
}

// loseChainPrimary makes a fault and the takeover. QEMU leaves it to others to detect a loss, so it
// gets the order when colod would know: at once, or after the heartbeat timeout.
func (s *subject) loseChainPrimary(t *rig.TB, fault string) {
	detected := time.Now().Add(detection)
	_, err := s.lab.Fault(t.Context(), fault, lab.HostA)
	t.Must(err)
	if fault == lab.KillHost {
		t.Must(bounded.Sleep(t.Context(), time.Until(detected)))
	}
	t.Must(s.chain.TakeOver(t.Context()))
}

func resident(t *rig.TB, pid int) float64 {
	bytes, err := procstat.Memory(pid)
	t.Must(err)
	return float64(bytes) / mib
}
