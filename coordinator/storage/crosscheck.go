package storage

import (
	"errors"
	"fmt"

	"colod/internal/disk/activitylog"
	"colod/qmp/disk"
)

// A crosscheck comes between the offer and the beginning of a copy. Until it has passed, the secondary's
// node notes no copy, so its images stay whole.

// planCrosscheck returns what the other node has asked for, or nil. begin is called when it has passed.
func (k *Disks) planCrosscheck(talk *talker, begin func() error) *activitylog.Crosscheck {
	if len(talk.terms) == 0 {
		return nil
	}
	a := &activitylog.Crosscheck{Terms: talk.terms, Passed: begin}
	// A log excuses the writes that a crash has cut off. After a shutdown it would only hide an image
	// that was set back.
	if from := k.known().Origin; from == (origin{}) || from.Until != 0 {
		own, _ := k.layout.ReadActivity() // only the session's primary has one
		a.Logs = [][]byte{talk.activity, own}
	}
	return a
}

// failCrosscheck tells the other node that its images differ, and returns that for people.
func (t *talker) failCrosscheck(node string) error {
	if t.say(word{Differs: true}) == nil {
		_, _ = t.hear(noteTimeout)
	}
	return fmt.Errorf("%w, so those of host %s are not overwritten", disk.ErrUnexplained, node)
}

// hearPlan waits until the speaker says what it copies. That follows the crosscheck, if there is one.
func (k *Disks) hearPlan(t *talker, terms activitylog.Terms) (word, error) {
	if terms == nil {
		return t.hear(noteTimeout)
	}
	w, err := t.hear(0)
	switch {
	case err != nil:
		return w, err
	case w.Differs:
		k.Book.FailCrosscheck()
		return w, errors.Join(disk.ErrUnexplained, t.say(word{Done: true}))
	case !w.Crosschecked:
		return w, errors.New("the primary's host has not compared the disks")
	}
	return w, nil
}

// readActivity returns nil for a log that is missing or too long. It then explains nothing.
func (k *Disks) readActivity() []byte {
	if log, err := k.layout.ReadActivity(); err == nil && len(log) <= maxActivity {
		return log
	}
	return nil
}
