package disk

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"colod/internal/test/must"
)

// dyingQMP is the monitor of a colod that is killed after a command.
type dyingQMP struct {
	QMP
	last   string
	isDead bool
}

func (q *dyingQMP) Run(ctx context.Context, command string, args, result any) error {
	if q.isDead {
		return errors.New("colod was killed")
	}
	q.isDead = command == q.last
	return q.QMP.Run(ctx, command, args, result)
}

// removeMark leaves a closed overlay as if QEMU had found no room for its mark.
func removeMark(t *testing.T, overlay string) {
	f, err := os.OpenFile(overlay, os.O_WRONLY, 0)
	must.OK(t, err)
	_, err = f.WriteAt([]byte{0}, int64(len(header{})-1))
	must.OK(t, errors.Join(err, f.Close()))
}

// TestRealCommitWithoutRoom: the VM keeps its data throughout, and is protected again when there is
// room.
func TestRealCommitWithoutRoom(t *testing.T) {
	for _, format := range []string{Raw, QCOW2} {
		t.Run(format, func(t *testing.T) {
			ctx := testContext(t, 2*time.Minute)
			a, b := newHost(t, "a", format, Raw), newHost(t, "b", format, Raw)
			small := filepath.Join(b.dir, "small")
			smallFS(t, small, "80M")
			b.layout.Disks[0].Path = filepath.Join(small, "disk")
			a.makeImages()
			a.launch(false)
			a.write(0, 1, "0", "2M")
			x := protect(t, a, b)
			a.write(0, 2, "0", "1M") // after the checkpoint: the survivor must not have it
			b.write(0, 3, "8M", "4M")
			b.write(1, 7, "0", "1M") // this disk has room
			filler := filepath.Join(small, "filler")
			if os.WriteFile(filler, make([]byte, 80<<20), 0o600) == nil {
				t.Fatal("there is room left")
			}
			a.end()
			x.takeOver()
			q, pattern := b.qemu.Monitor(), byte(3)
			useDisk := func() {
				t.Helper()
				b.reads(0, 1, "0", "2M")
				b.reads(0, pattern, "8M", "4M")
				pattern++
				b.write(0, pattern, "8M", "4M")
				if st, err := b.qemu.QueryStatus(ctx); err != nil || !st.Running {
					t.Fatalf("%+v, %v", st, err)
				}
			}
			if err := b.layout.AwaitCommit(ctx, q); !errors.Is(err, ErrCommitFailed) {
				t.Fatalf("QEMU's commit: %v", err)
			}
			removeMark(t, b.layout.active(1))
			b.write(1, 8, "0", "1M")
			if err := b.layout.Recommit(ctx, q, func() { t.Error("a pause in vain") }); !errors.Is(err, ErrCommitFailed) {
				t.Fatalf("without room: %v", err)
			}
			if b.layout.recommitDisk(ctx, q, 0, func() {}) == nil { // the room goes after the check
				t.Fatal("a commit without room has succeeded")
			}
			useDisk()
			must.OK(t, os.Remove(filler))
			for _, last := range []string{"blockdev-del", "block-commit", "job-complete"} {
				if err := b.layout.Recommit(ctx, &dyingQMP{QMP: q, last: last}, func() {}); !errors.Is(err, ErrPaused) {
					t.Fatalf("killed after %s: %v", last, err)
				}
				must.OK(t, b.layout.Settle(ctx, q))
				useDisk()
			}
			must.OK(t, b.layout.Recommit(ctx, q, func() {}))
			useDisk()
			protect(t, b, a).checkpoint()
			a.reads(0, pattern, "8M", "4M")
			b.end() // the ledger still has the takeover, and the closed overlays must not count
			b.launch(false)
			b.reads(1, 8, "0", "1M")
			useDisk()
		})
	}
}
