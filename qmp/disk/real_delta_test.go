package disk

import (
	"context"
	"strings"
	"testing"
	"time"

	"colod/internal/test/must"
)

// watchedQMP shows each command to before, which may change its arguments.
type watchedQMP struct {
	QMP
	before func(command string, args obj)
}

func (w watchedQMP) Run(ctx context.Context, command string, args, result any) error {
	fields, _ := args.(obj)
	w.before(command, fields)
	return w.QMP.Run(ctx, command, args, result)
}

// TestRealLostInCopyOfChanges: no job ends while a write can fail and stop the VM. See delta.go.
func TestRealLostInCopyOfChanges(t *testing.T) {
	a, b := newHost(t, "a", Raw, QCOW2), newHost(t, "b", Raw, QCOW2)
	a.makeImages()
	a.launch(false)
	a.write(0, 1, "0", "32M")
	a.write(1, 1, "0", "32M")
	x, ctx := prepare(t, a, b), testContext(t, time.Minute)
	q := watchedQMP{a.qemu.Monitor(), func(command string, args obj) {
		switch command {
		case "blockdev-backup":
			args["speed"] = 1 << 20
		case "block-job-cancel":
			a.write(0, 2, "31M", "1M")
			a.write(1, 2, "31M", "1M")
		}
	}}
	_, err := a.layout.Start(ctx, q, Sync{Sock: x.sock(), Session: x.session, Compare: x.compare(), Progress: func(p Progress) {
		if !p.Compared && x.streamP.Err() == nil {
			x.cut()
			a.write(0, 3, "40M", "1M") // only its mirror fails
		}
	}})
	if err == nil || !strings.Contains(err.Error(), "Input/output error") {
		t.Fatalf("a copy without its target: %v", err)
	}
	list, err := jobs(ctx, q)
	must.OK(t, err)
	for _, j := range list {
		if j.Status == "concluded" {
			t.Errorf("job %s has ended by itself", j.ID)
		}
	}
	if logged, _ := a.layout.Logged(ctx, q); logged {
		t.Error("a copy counts as an activity log")
	}
	if ns, err := nodes(ctx, q); ns["colod-saved0"].Name == "" { // package storage looks for this name
		t.Errorf("the next colod would not end this copy at once: %v", err)
	}
	must.OK(t, a.layout.Leave(ctx, q))
	ns, err := nodes(ctx, q)
	must.OK(t, err)
	if len(ns) != 2*3 { // file, format and quorum
		t.Errorf("nodes are left: %v", ns)
	}
	b.end()
	protect(t, a, b)
	b.reads(0, 3, "40M", "1M")
	b.reads(1, 1, "0", "31M")
	b.reads(1, 2, "31M", "1M")
}

// TestRealPausedMirrorFails: a write that the mirror could not pass on during its pause fails the
// copy.
func TestRealPausedMirrorFails(t *testing.T) {
	a, b := newHost(t, "a", Raw), newHost(t, "b", Raw)
	a.makeImages()
	a.launch(false)
	a.write(0, 1, "0", "1M")
	x, ctx := prepare(t, a, b), testContext(t, time.Minute)
	q := watchedQMP{a.qemu.Monitor(), func(command string, _ obj) {
		if command == "blockdev-backup" {
			must.OK(t, a.qemu.Monitor().Run(ctx, "yank", obj{"instances": []obj{{"type": "block-node", "node-name": nodeMirror(0)}}}, nil))
			a.write(0, 2, "40M", "1M")
		}
	}}
	if _, err := a.layout.Start(ctx, q, Sync{Sock: x.sock(), Session: x.session, Compare: x.compare()}); err == nil {
		t.Error("the copy is complete without a write")
	}
}

// TestRealCopyOfChangesAwaitsItsEnd: the job of one disk does not end while that of the next one
// starts.
func TestRealCopyOfChangesAwaitsItsEnd(t *testing.T) {
	for _, isAbandoned := range []bool{false, true} {
		a, b := newHost(t, "a", Raw, QCOW2), newHost(t, "b", Raw, QCOW2)
		a.makeImages()
		a.launch(false)
		a.write(0, 1, "0", "1M")
		x, ctx := prepare(t, a, b), testContext(t, time.Minute)
		var first job
		q := watchedQMP{a.qemu.Monitor(), func(_ string, args obj) {
			if args["job-id"] != jobDelta(1) {
				return
			}
			for first.Status != "pending" && first.Status != "concluded" {
				var err error
				first, _, err = findJob(ctx, a.qemu.Monitor(), jobDelta(0))
				must.OK(t, err)
			}
			a.write(0, 2, "0", "64k")
			if isAbandoned {
				x.cut()
				args["target"] = "none"
			}
		}}
		_, err := a.layout.Start(ctx, q, Sync{Sock: x.sock(), Session: x.session, Compare: x.compare()})
		if first.Status != "pending" || (err != nil) != isAbandoned {
			t.Fatalf("the first job was %q; the copy: %v", first.Status, err)
		}
		must.OK(t, a.layout.Leave(ctx, q))
		if ns, err := nodes(ctx, q); len(ns) != 2*3 {
			t.Errorf("nodes are left: %v, %v", ns, err)
		}
		a.reads(0, 2, "0", "64k")
		x.cut()
		a.end()
		b.end()
		if a.digest(0) != b.digest(0) {
			t.Error("the images differ")
		}
	}
}

// TestRealCopyIsWrittenOutFirst: each job ends after a write-out, and the deletion of a target
// waits for no flush of the other disk.
func TestRealCopyIsWrittenOutFirst(t *testing.T) {
	a, b := newHost(t, "a", Raw), newHost(t, "b", Raw)
	a.makeImages()
	a.launch(false)
	a.write(0, 1, "0", "8M")
	x := prepare(t, a, b)
	var steps []string
	var flushes int64 // before the last command
	last := ""
	q := watchedQMP{a.qemu.Monitor(), func(command string, _ obj) {
		if last == "blockdev-del" && x.flushes.Load() > flushes {
			t.Error("the main loop has waited for a flush of the other disk")
		}
		if last, flushes = command, x.flushes.Load(); command == "job-finalize" || command == "block-job-cancel" {
			steps = append(steps, command)
		}
	}}
	writeOut := func() { steps = append(steps, "write-out") }
	_, err := a.layout.Start(testContext(t, time.Minute), q, Sync{Sock: x.sock(), Session: x.session, Compare: x.compare(), WriteOut: writeOut})
	must.OK(t, err)
	if got := strings.Join(steps, " "); !strings.Contains(got, "write-out job-finalize") || !strings.HasSuffix(got, "write-out block-job-cancel") {
		t.Errorf("the steps were: %s", got)
	}
	a.write(0, 3, "10M", "1M")
	must.OK(t, x.streamP.Err())
	x.cut()
	a.end()
	b.end()
	if a.digest(0) != b.digest(0) {
		t.Error("the images differ")
	}
}
