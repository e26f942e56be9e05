package qmp

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"colod/internal/util/termsafe"
)

// Errors that a caller decides on. All are wrapped with what was being done.
var (
	// ErrNoReply: QEMU did not answer in time. Whether the command took effect is not known. On a
	// side of COLO it usually means that the main loop waits for a frozen peer: cut the relay.
	ErrNoReply = errors.New("no reply in time, state unknown")
	// ErrClosed: the monitor's connection is gone, normally because QEMU ended.
	ErrClosed = errors.New("monitor connection closed")
	// ErrOverflow: a subscriber did not read its events, and some were lost to it.
	ErrOverflow = errors.New("event queue overflow")
	// ErrColoBroken: this QEMU ends a COLO migration as an ordinary one. The VM was resumed.
	ErrColoBroken = errors.New("COLO is broken in this QEMU")
	// ErrColoExit: QEMU left COLO by itself (event COLO_EXIT); the other side or the stream is
	// lost.
	ErrColoExit = errors.New("QEMU left COLO")
	// ErrQEMURunning: the run directory belongs to a QEMU that is alive.
	ErrQEMURunning = errors.New("QEMU is already running")
	// ErrNoQEMU: there is no live QEMU behind the run directory or socket.
	ErrNoQEMU = errors.New("no running QEMU")
	// ErrGuestEnded: QEMU is there, but its VM cannot run any more: it has shut down or crashed, or
	// KVM has given it up.
	ErrGuestEnded = errors.New("the VM cannot run")
	// ErrQEMUDied: the QEMU process ended.
	ErrQEMUDied = errors.New("QEMU ended")
)

// Error is the failure of one QMP command.
type Error struct {
	Command string        // QMP command name
	Class   string        // QEMU's error class, such as GenericError; empty when QEMU did not answer
	Desc    string        // QEMU's own sentence; empty when QEMU did not answer
	Elapsed time.Duration // from the call to the failure
	Cause   error         // ErrNoReply, ErrClosed, a context's error...; nil when QEMU answered
}

func (e *Error) Error() string {
	var b strings.Builder
	fmt.Fprintf(&b, "run %s: ", e.Command)
	if e.Cause != nil {
		b.WriteString(e.Cause.Error())
	} else {
		b.WriteString(termsafe.Foreign(e.Desc))
		if e.Class != "" && e.Class != "GenericError" {
			fmt.Fprintf(&b, " (%s)", termsafe.Foreign(e.Class))
		}
	}
	if e.Elapsed >= 100*time.Millisecond {
		fmt.Fprintf(&b, " after %v", e.Elapsed.Round(time.Millisecond))
	}
	return b.String()
}

func (e *Error) Unwrap() error { return e.Cause }

// IsRefusedWith reports whether QEMU answered err's command with an error whose text contains part.
func IsRefusedWith(err error, part string) bool {
	var e *Error
	return errors.As(err, &e) && e.Cause == nil && strings.Contains(e.Desc, part)
}

// ColoBrokenError says how a QEMU was found to be unable to run COLO. It wraps [ErrColoBroken].
type ColoBrokenError struct {
	Version Version
	Seen    string // the symptom that was seen
}

func (e *ColoBrokenError) Error() string {
	return fmt.Sprintf("start COLO: QEMU %s cannot run COLO (%s); the VM keeps running unprotected: "+
		"use QEMU %s on both hosts", e.Version, termsafe.Foreign(e.Seen), Works)
}

func (e *ColoBrokenError) Unwrap() error { return ErrColoBroken }

// MigrationError is a state migration that failed before COLO began. The VM keeps running.
type MigrationError struct {
	Status string // failed, cancelled...
	Desc   string // QEMU's error-desc, may be empty
}

func (e *MigrationError) Error() string {
	if e.Desc == "" {
		return "start COLO: migration " + termsafe.Foreign(e.Status)
	}
	return fmt.Sprintf("start COLO: migration %s: %s", termsafe.Foreign(e.Status), termsafe.Foreign(e.Desc))
}
