package witness

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"colod/internal/test/must"
)

func open(t *testing.T) (*File, string) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "arbiter")
	f, err := OpenFile(dir)
	must.OK(t, err)
	return f, dir
}

func rec(g uint64, primary, secondary string) Record {
	return Record{VM: "p", Generation: g, Primary: primary, Secondary: secondary, Reason: "test"}
}

func TestSwap(t *testing.T) {
	ctx := context.Background()
	f, _ := open(t)
	if r, err := f.Get(ctx, "p"); err != nil || r.Exists() {
		t.Fatalf("before the first: %v, %v", r, err)
	}
	first := rec(1, "a", "")
	if r, err := f.Swap(ctx, Record{}, first); err != nil || r != first {
		t.Fatalf("first: %v, %v", r, err)
	}
	if r, err := f.Swap(ctx, Record{}, rec(1, "b", "")); !errors.Is(err, ErrLost) || r != first {
		t.Errorf("second first: %v, %v", r, err)
	}
	second := rec(2, "a", "b")
	if r, err := f.Swap(ctx, first, second); err != nil || r != second {
		t.Errorf("second: %v, %v", r, err)
	}
	// The whole record counts, not its generation alone.
	if r, err := f.Swap(ctx, rec(2, "a", ""), rec(3, "b", "")); !errors.Is(err, ErrLost) || r != second {
		t.Errorf("swap of another record of the same generation: %v, %v", r, err)
	}
	for _, bad := range []struct {
		prev, next Record
		want       string
	}{
		{second, rec(2, "a", ""), "does not follow"},
		{second, rec(3, "", ""), "names no primary"},
		{second, rec(3, "a", "a"), "both primary and secondary"},
		{second, Record{VM: "../p", Generation: 3, Primary: "a"}, "two VMs"},
		{Record{}, Record{VM: "../p", Generation: 1, Primary: "a"}, "not a valid name for a VM"},
	} {
		if _, err := f.Swap(ctx, bad.prev, bad.next); err == nil || !strings.Contains(err.Error(), bad.want) {
			t.Errorf("%v -> %v: %v, want %q", bad.prev, bad.next, err, bad.want)
		}
	}
	if r, err := f.Get(ctx, "p"); err != nil || r != second {
		t.Errorf("at last: %v, %v", r, err)
	}
}

// TestOneWinner: of many who swap the same record, exactly one wins, and
// every change is somebody's.
func TestOneWinner(t *testing.T) {
	_, dir := open(t)
	const rounds, hosts = 40, 4
	wins := make([]int, hosts)
	var wg sync.WaitGroup
	for n := range hosts {
		f, err := OpenFile(dir) // each as if in a process of its own
		must.OK(t, err)
		wg.Go(func() {
			ctx := context.Background()
			for {
				cur, err := f.Get(ctx, "p")
				if err != nil {
					t.Error(err)
					return
				}
				if cur.Generation >= rounds {
					return
				}
				_, err = f.Swap(ctx, cur, rec(cur.Generation+1, fmt.Sprintf("n%d", n), ""))
				switch {
				case err == nil:
					wins[n]++
				case !errors.Is(err, ErrLost):
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	total := 0
	for _, w := range wins {
		total += w
	}
	if total != rounds {
		t.Errorf("%d swaps were won, the record is of generation %d", total, rounds)
	}
}

func TestTornAndForeignFiles(t *testing.T) {
	ctx := context.Background()
	f, dir := open(t)
	whole, err := encode(rec(1, "a", ""))
	must.OK(t, err)
	other, err := encode(Record{VM: "q", Generation: 1, Primary: "a"})
	must.OK(t, err)
	path := filepath.Join(dir, "p.record")
	for _, c := range []struct{ name, text, want string }{
		{"empty", "", "not a record"},
		{"foreign", "#!/bin/sh\n", "not a record"},
		{"newer", strings.Replace(string(whole), "record-1", "record-2", 1), "newer colod"},
		{"torn", string(whole[:len(whole)-20]), "truncated"},
		{"longer", string(whole) + "x", "data after its end"},
		{"edited", strings.Replace(string(whole), `"speaker":"a"`, `"speaker":"b"`, 1), "checksum is wrong"},
		{"of another pair", string(other), `belongs to VM "q", not "p"`},
		{"huge", strings.Repeat("x", 100_000), "larger than"},
	} {
		must.OK(t, os.WriteFile(path, []byte(c.text), 0o600))
		var corrupt *CorruptError
		if _, err := f.Get(ctx, "p"); !errors.As(err, &corrupt) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: get: %v, want %q", c.name, err, c.want)
		}
		// What cannot be trusted is never overwritten.
		if _, err := f.Swap(ctx, Record{}, rec(1, "b", "")); !errors.As(err, &corrupt) {
			t.Errorf("%s: swap: %v", c.name, err)
		}
		if b, err := os.ReadFile(path); err != nil || string(b) != c.text {
			t.Errorf("%s: the file was changed", c.name)
		}
	}
	// A temporary file of a process that died does no harm.
	must.OK(t, os.WriteFile(path, whole, 0o600))
	must.OK(t, os.WriteFile(path+".new", []byte("half"), 0o600))
	if _, err := f.Swap(ctx, rec(1, "a", ""), rec(2, "b", "")); err != nil {
		t.Errorf("with a left temporary file: %v", err)
	}
}

// TestLockIsWaitedFor: a holder delays, and the context ends the wait with
// nothing changed.
func TestLockIsWaitedFor(t *testing.T) {
	f, dir := open(t)
	unlock, err := lock(context.Background(), filepath.Join(dir, "p.record.lock"))
	must.OK(t, err)
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Millisecond)
	defer cancel()
	if _, err := f.Swap(ctx, Record{}, rec(1, "a", "")); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("while locked: %v", err)
	}
	unlock()
	if _, err := f.Swap(context.Background(), Record{}, rec(1, "a", "")); err != nil {
		t.Errorf("after that: %v", err)
	}
}

// FuzzDecode: what is read as a record is written as the same bytes' record.
func FuzzDecode(f *testing.F) {
	whole, err := encode(rec(7, "a", "b"))
	must.OK(f, err)
	f.Add(whole)
	f.Add([]byte(RecordFormat + "\n{}\ncrc32 00000000\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		r, why := decode(data, "p")
		if why != "" {
			return
		}
		again, err := encode(r)
		must.OK(t, err)
		if back, why := decode(again, "p"); why != "" || back != r {
			t.Fatalf("%v became %v, %s", r, back, why)
		}
	})
}

// TestOtherRecordDirectory: a directory that takes the place of the one that was used, such as the
// empty mount point of a file system that is not mounted, decides nothing, also after a restart.
func TestOtherRecordDirectory(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	records, kept := filepath.Join(dir, "records"), Kept(filepath.Join(dir, "arbiter"))
	open := func(k Kept) *File {
		t.Helper()
		f, err := OpenFile(records)
		if err == nil {
			err = f.Keep(k)
		}
		must.OK(t, err)
		return f
	}
	a, b := open(kept), open("")
	r := rec(1, "a", "")
	if _, err := a.Swap(ctx, Record{}, r); err != nil {
		t.Fatal(err)
	}
	if got, err := b.Get(ctx, "p"); err != nil || got != r || a.ID() == "" || a.ID() != b.ID() {
		t.Fatalf("%v, %v; identities %q and %q", got, err, a.ID(), b.ID())
	}
	must.OK(t, os.Rename(records, records+".mounted"))
	for name, f := range map[string]*File{"this colod": a, "the next one": open(kept)} {
		_, read := f.Get(ctx, "p")
		must.OK(t, os.MkdirAll(records, 0o700))
		_, swap := f.Swap(ctx, Record{}, r)
		for _, err := range []error{read, swap, f.Ready(ctx, "p")} {
			if err == nil || !strings.Contains(err.Error(), "mount its file system") || !strings.Contains(err.Error(), "remove "+string(kept)) {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
	must.OK(t, errors.Join(os.RemoveAll(records), os.Rename(records+".mounted", records)))
	if got, err := a.Get(ctx, "p"); err != nil || got != r {
		t.Errorf("mounted again: %v, %v", got, err)
	}
	must.OK(t, os.Remove(string(kept)))
	must.OK(t, os.Remove(filepath.Join(records, identityFile)))
	if got, err := open(kept).Get(ctx, "p"); err != nil || got != r { // the way out
		t.Errorf("as another one: %v, %v", got, err)
	}
}

func TestKeptIsDamaged(t *testing.T) {
	kept := Kept(filepath.Join(t.TempDir(), "arbiter"))
	for text, want := range map[string]string{"": "", "abc-1\r\n": "abc-1", " abc-1": "abc-1"} {
		must.OK(t, os.WriteFile(string(kept), []byte(text), 0o600))
		if id, err := kept.Read(); err != nil || id != want {
			t.Errorf("%q: %q, %v", text, id, err)
		}
	}
	must.OK(t, os.WriteFile(string(kept), []byte("\x00\x01"), 0o600))
	if _, err := kept.Read(); err == nil || !strings.Contains(err.Error(), "remove it") {
		t.Errorf("damaged: %v", err)
	}
}
