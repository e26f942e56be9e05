package storage

import (
	"errors"
	"fmt"

	"colod/qmp/disk"
	"colod/qmp/disk/activitylog"
)

// A crosscheck compares the content of two hosts' images, where their records alone cannot prove
// that the secondary's may be overwritten. It comes between the offer and the beginning of a copy.
// Until it has passed, the secondary's host notes no copy, so its images stay whole.
//
// A difference is "excused" where the VM is known to have written, for example by an activity log
// (rounds.go). Any other difference fails the crosscheck.
//
// The offer is the first message of the "talk", in which the hosts prepare a copy (link.go). With
// it, the secondary's host sends its "terms": the disks that need a crosscheck, and where each may
// differ. Package images chooses them. That package also keeps the records (k.Book), which are a
// host's notes on what each of its images holds.

// planCrosscheck returns the crosscheck that the other host has asked for, or nil. begin is called
// when the crosscheck has passed.
func (k *Disks) planCrosscheck(talk *talker, begin func() error) *activitylog.Crosscheck {
	if len(talk.terms) == 0 {
		return nil
	}
	a := &activitylog.Crosscheck{Terms: talk.terms, Passed: begin}
	// A log excuses the writes that a crash has cut off. After a shutdown it would only hide an
	// image that was set back. So the logs count unless the VM was booted after an end of QEMU that
	// colod saw. The origin describes the images of that boot (doubt.go), and its Until is 0 in
	// that case. They also count if that QEMU has ended before its last writes had arrived.
	if from := k.known().Origin; from == (origin{}) || from.Until != 0 || from.Ahead {
		own, _ := k.layout.ReadActivity() // only the session's primary has a log
		a.Logs = [][]byte{talk.activity, own}
	}
	return a
}

// failCrosscheck reports to the other host that its images differ, and returns the error for the
// operator.
func (t *talker) failCrosscheck(host string) error {
	if t.send(word{Differs: true}) == nil {
		_, _ = t.receive(noteTimeout)
	}
	return fmt.Errorf("%w, so those of host %s are not overwritten", disk.ErrUnexplained, host)
}

// receivePlan waits for the message in which the primary's host announces what it copies. That
// message follows the crosscheck, if there is one.
func (k *Disks) receivePlan(t *talker, terms activitylog.Terms) (word, error) {
	if terms == nil {
		return t.receive(noteTimeout)
	}
	w, err := t.receive(0)
	switch {
	case err != nil:
		return w, err
	case w.Differs:
		k.Book.FailCrosscheck()
		return w, errors.Join(disk.ErrUnexplained, t.send(word{Done: true}))
	case !w.Crosschecked:
		return w, errors.New("the primary's host has not compared the disks")
	}
	return w, nil
}

// readActivity returns this host's activity log, or nil if that is missing or too long. Such a log
// excuses no difference between the images.
func (k *Disks) readActivity() []byte {
	if log, err := k.layout.ReadActivity(); err == nil && len(log) <= maxActivity {
		return log
	}
	return nil
}
