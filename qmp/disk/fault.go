package disk

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"colod/qmp"
)

// This file turns QEMU's events about disk errors into a [Fault], which says whose image has
// failed. It tells that by the name of the block node or job in the event. layout.go, gate.go and
// replica.go explain those names.

// Names of the events by which QEMU reports disk errors (QEMU qapi/block-core.json).
const (
	EventIOError   = "BLOCK_IO_ERROR"
	EventQuorumBad = "QUORUM_REPORT_BAD"
	EventJobEnded  = "BLOCK_JOB_COMPLETED"
)

// Where says which part of a replicated disk has failed.
type Where uint8

// The parts that can fail.
const (
	_      Where = iota
	Local        // this host's image; the other host's image is intact
	Remote       // the other host's image, or the connection to it; this host's image is intact
	InVM         // the error has reached the VM's device, and stopped the VM
)

func (w Where) String() string {
	switch w {
	case Local:
		return "the image here"
	case Remote:
		return "the image of the other host"
	case InVM:
		return "the VM's disk"
	}
	return fmt.Sprintf("Where(%d)", uint8(w))
}

// Fault is one disk error that QEMU has reported.
type Fault struct {
	Where Where
	Disk  int    // index; -1 if it is not known
	Write bool   // else read or flush
	Text  string // QEMU's words, such as "No space left on device"
	// Replica says that the other host's image failed as one of the two that every write goes to.
	// QEMU reports that up to a second late, so it may be the end of an earlier replication.
	Replica bool
	// At is when it happened, by QEMU's wall clock; zero if that is not known.
	At time.Time
}

func (f Fault) String() string {
	op := "read"
	if f.Write {
		op = "write"
	}
	name := "disk"
	if f.Disk >= 0 {
		name = fmt.Sprintf("disk %d", f.Disk)
	}
	text := cmp.Or(f.Text, "error")
	return fmt.Sprintf("%s: %s of %s failed: %s", name, op, f.Where, text)
}

// FaultOf reads an event of QEMU's; ok is false if it reports no fault.
func FaultOf(e qmp.Event) (f Fault, ok bool) {
	f.Disk, f.At = -1, e.Time
	switch e.Name {
	case EventIOError:
		var d struct {
			Node      string `json:"node-name"`
			Device    string `json:"device"`
			Operation string `json:"operation"`
			Action    string `json:"action"`
			Reason    string `json:"reason"`
		}
		_ = json.Unmarshal(e.Data, &d) // fields that cannot be read stay empty
		f.Where, f.Write, f.Text = InVM, d.Operation == "write", d.Reason
		for _, top := range []string{"colod-disk", "colod-copied", "colod-front", "colod-bounce", "colod-zeros", "colod-gate"} {
			f.Disk = max(f.Disk, index(d.Node, top))
		}
		return f, d.Action == "stop"
	case EventQuorumBad:
		var d struct {
			Node  string `json:"node-name"`
			Type  string `json:"type"`
			Error string `json:"error"`
		}
		_ = json.Unmarshal(e.Data, &d)
		f.Write, f.Text = d.Type != "read", d.Error
		switch {
		case index(d.Node, "colod-replica") >= 0:
			f.Where, f.Disk, f.Replica = Remote, index(d.Node, "colod-replica"), true
		case index(d.Node, "colod-remote") >= 0, index(d.Node, "colod-veto") >= 0:
			return f, false // these block nodes fail on purpose
		case index(d.Node, "colod-behind") >= 0:
			return f, false // the copy's job reports it, and not a second late
		case index(d.Node, "colod-saved") >= 0:
			// The data that the write replaces could not be copied to the other host first.
			f.Where, f.Disk = Remote, index(d.Node, "colod-saved")
		case index(d.Node, "colod-base") >= 0:
			f.Where, f.Disk = Local, index(d.Node, "colod-base")
		case index(d.Node, "colod-top") >= 0:
			f.Where, f.Disk = Local, index(d.Node, "colod-top")
		default:
			f.Where = Local
		}
		return f, true
	case EventJobEnded:
		var d struct {
			Device string `json:"device"`
			Error  string `json:"error"`
		}
		_ = json.Unmarshal(e.Data, &d)
		f.Where, f.Write, f.Text, f.Disk = Remote, true, d.Error, index(d.Device, "colod-copy")
		return f, d.Error != "" && f.Disk >= 0
	}
	return f, false
}

// index returns the number after prefix in name, or -1 if name has another form.
func index(name, prefix string) int {
	rest, ok := strings.CutPrefix(name, prefix)
	if !ok {
		return -1
	}
	n, err := strconv.Atoi(rest)
	if err != nil || n < 0 {
		return -1
	}
	return n
}
