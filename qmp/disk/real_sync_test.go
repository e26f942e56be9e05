package disk

import (
	"testing"
	"time"

	"colod/internal/test/must"
)

// TestRealMirrorIsSynchronous: a write that ends before the session's bitmap begins is in no
// bitmap, so the other host must have it by then. A mirror that copies in the background would
// still owe it.
func TestRealMirrorIsSynchronous(t *testing.T) {
	a, b := newHost(t, "a", Raw), newHost(t, "b", Raw)
	a.makeImages()
	a.launch(false)
	x := prepare(t, a, b)
	ctx, q := testContext(t, 2*time.Minute), a.qemu.Monitor()
	attached := false
	_, err := a.layout.Start(ctx, q, Sync{Sock: x.sock(), Session: x.session, Attach: func() {
		attached = true
		// The limit holds back only what is copied in the background.
		must.OK(t, q.Run(ctx, "block-job-set-speed", obj{"device": jobCopy(0), "speed": 1}, nil))
		before := x.streamP.Stats().Out
		a.write(0, 7, "0", "32M")
		if sent := x.streamP.Stats().Out - before; sent < 32<<20 {
			t.Errorf("a write of 32 MiB has ended when %d bytes were sent", sent)
		}
		must.OK(t, q.Run(ctx, "block-job-set-speed", obj{"device": jobCopy(0), "speed": 0}, nil))
	}})
	must.OK(t, err)
	if !attached {
		t.Error("the other image was not attached")
	}
	x.cut()
	a.end()
	b.end()
}
