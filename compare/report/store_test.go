package report

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"colod/internal/test/must"
)

var day = time.Date(2026, 11, 21, 12, 0, 0, 0, time.UTC)

func sample(i int) *Report {
	r := &Report{Version: Version, Time: day.Add(time.Duration(i) * time.Second), Node: "a", Pair: "guest1", Reason: "payload",
		Cause: cause(KindHTTPDate, "Date", true), Flow: tcpFlow(80),
		Position: Position{Exact: true, Absolute: true, Stream: uint64(i), Frame: 66, Seq: 1000, Length: 200, Offset: 20},
		Bytes:    &Bytes{Payload: "full", At: 20, Primary: []byte("HTTP/1.1 200 OK\r\nDate: 1\r\n"), Secondary: []byte("HTTP/1.1 200 OK\r\nDate: 2\r\n")}}
	r.Bytes.Different = [][2]int{{23, 24}}
	r.Flow.Text = "tcp 192.0.2.10:80 -> 198.51.100.1:40000"
	t := r.Time.Add(-time.Millisecond)
	r.Timing = Timing{Primary: &t, HeldUS: 1234}
	r.Checkpoint = &Checkpoint{Number: uint64(i), StopMS: 7.5, CostMS: 20, Bytes: 1 << 20, Reasons: []string{"payload"}, SharedBy: 1}
	return r
}

func readAll(t *testing.T, dir string, f Filter) (all []*Report) {
	t.Helper()
	if _, err := Read(dir, f, func(r *Report) error { all = append(all, r); return nil }); err != nil {
		t.Fatal(err)
	}
	return all
}

func fill(t *testing.T, dir string, lim Limits, n int) StoreStats {
	t.Helper()
	s, err := Open(dir, lim)
	must.OK(t, err)
	for i := range n {
		must.OK(t, s.Append(sample(i)))
	}
	must.OK(t, s.Close())
	return s.Stats()
}

// TestStoreKeepsWhatIsWritten: over restarts, numbers go on and filters choose.
func TestStoreKeepsWhatIsWritten(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "reports", "guest1")
	fill(t, dir, Limits{}, 30)
	fill(t, dir, Limits{}, 20)
	all := readAll(t, dir, Filter{})
	if len(all) != 50 {
		t.Fatalf("%d reports", len(all))
	}
	for i, r := range all {
		if r.Number != uint64(i+1) || string(r.Bytes.Primary) != "HTTP/1.1 200 OK\r\nDate: 1\r\n" {
			t.Fatalf("report %d has number %d", i, r.Number)
		}
	}
	if got := readAll(t, dir, Filter{Last: 7}); len(got) != 7 || got[6].Number != 50 {
		t.Errorf("last: %d", len(got))
	}
	if got := readAll(t, dir, Filter{Number: 33}); len(got) != 1 || got[0].Number != 33 {
		t.Errorf("number: %d", len(got))
	}
	if got := readAll(t, dir, Filter{Since: day.Add(10 * time.Second), Until: day.Add(12 * time.Second)}); len(got) != 4 {
		t.Errorf("since and until: %d", len(got))
	}
	if st, err := os.Stat(dir); err != nil || st.Mode().Perm() != 0o700 {
		t.Errorf("directory: %v %v", st.Mode(), err)
	}
	if got := readAll(t, filepath.Join(dir, "absent"), Filter{}); len(got) != 0 {
		t.Error("reports from nowhere")
	}
}

// TestStoreIsBounded: whatever is written, the size stays; the newest are there.
func TestStoreIsBounded(t *testing.T) {
	dir := t.TempDir()
	lim := Limits{MaxSize: leastMaxSize}
	st := fill(t, dir, lim, 2000)
	var total int64
	err := filepath.Walk(dir, func(_ string, i os.FileInfo, err error) error {
		if err == nil && i.Mode().IsRegular() {
			total += i.Size()
		}
		return err
	})
	if err != nil || total > leastMaxSize || st.Bytes != uint64(total) || st.Dropped == 0 {
		t.Errorf("%d bytes on disk, stats %+v, %v", total, st, err)
	}
	all := readAll(t, dir, Filter{})
	if len(all) < 50 || all[len(all)-1].Number != 2000 {
		t.Errorf("%d reports are left", len(all))
	}
}

// TestStoreForgetsByAge: segments whose newest report is too old go.
func TestStoreForgetsByAge(t *testing.T) {
	dir := t.TempDir()
	fill(t, dir, Limits{}, 5)
	s, err := Open(dir, Limits{MaxAge: time.Hour})
	must.OK(t, err)
	s.Expire(day.Add(30 * time.Minute))
	if len(readAll(t, dir, Filter{})) != 5 {
		t.Fatal("gone too early")
	}
	s.Expire(day.Add(3 * time.Hour))
	if n := len(readAll(t, dir, Filter{})); n != 0 {
		t.Fatalf("%d are left", n)
	}
	r := sample(4 * 3600)
	if err := s.Append(r); err != nil || r.Number != 6 {
		t.Errorf("number %d %v", r.Number, err)
	}
	must.OK(t, s.Close())
}

// TestCrash: a segment cut or damaged anywhere loses what is behind, never what is before, and can
// be written again.
func TestCrash(t *testing.T) {
	src := t.TempDir()
	fill(t, src, Limits{}, 5)
	names := segmentNames(t, src)
	whole, err := os.ReadFile(filepath.Join(src, names[0]))
	if err != nil || len(names) != 1 {
		t.Fatal(err, names)
	}
	for cut := 0; cut < len(whole); cut += 1 + len(whole)/150 {
		for _, how := range []string{"cut", "flip", "tail"} {
			dir := t.TempDir()
			b := append([]byte(nil), whole...)
			switch how {
			case "cut":
				b = b[:cut]
			case "flip":
				b[cut] ^= 0x10
			case "tail":
				b = append(b, whole[:cut]...)
			}
			must.OK(t, os.WriteFile(filepath.Join(dir, names[0]), b, 0o600))
			before := readAll(t, dir, Filter{})
			s, err := Open(dir, Limits{})
			if err != nil {
				t.Fatalf("%s at %d: %v", how, cut, err)
			}
			if err := s.Append(sample(99)); err != nil {
				t.Fatalf("%s at %d: %v", how, cut, err)
			}
			must.OK(t, s.Close())
			after := readAll(t, dir, Filter{})
			if len(after) != len(before)+1 {
				t.Fatalf("%s at %d: %d before, %d after", how, cut, len(before), len(after))
			}
			if how == "tail" && len(before) != 5 {
				t.Fatalf("a torn end at %d hides %d reports", cut, 5-len(before))
			}
		}
	}
}

// TestFailingDisk: a report that cannot be written is counted, and the next one that can be has its
// number.
func TestFailingDisk(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "gone")
	s, err := Open(dir, Limits{})
	must.OK(t, err)
	must.OK(t, os.Remove(dir))
	if err := s.Append(sample(0)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("without its directory: %v", err)
	}
	must.OK(t, os.Mkdir(dir, 0o700))
	must.OK(t, errors.Join(s.Append(sample(1)), s.Close()))
	all := readAll(t, dir, Filter{})
	if st := s.Stats(); len(all) != 1 || all[0].Number != 1 || st.Failed != 1 || st.Reports != 1 {
		t.Errorf("%d reports, %+v", len(all), st)
	}
}

// TestOlderFiles: files that colod wrote before the store had its present form are read whole, and
// opening them changes nothing.
func TestOlderFiles(t *testing.T) {
	dir := t.TempDir()
	must.OK(t, os.CopyFS(dir, os.DirFS("testdata/store")))
	s, err := Open(dir, Limits{MaxSize: leastMaxSize, MaxAge: 100 * 365 * 24 * time.Hour})
	must.OK(t, err)
	all := readAll(t, dir, Filter{})
	for i, r := range all {
		if want := sample(i); r.Number != uint64(i+1) || !r.Time.Equal(want.Time) || !reflect.DeepEqual(r.Bytes, want.Bytes) {
			t.Errorf("report %d: %+v", i+1, r)
		}
	}
	if st := s.Stats(); len(all) != 22 || st.Torn+st.Dropped > 0 {
		t.Errorf("%d reports, %+v", len(all), st)
	}
	for _, name := range segmentNames(t, dir) {
		was, err1 := os.ReadFile(filepath.Join("testdata/store", name))
		is, err2 := os.ReadFile(filepath.Join(dir, name))
		if err1 != nil || err2 != nil || !bytes.Equal(was, is) {
			t.Errorf("%s has changed: %v, %v", name, err1, err2)
		}
	}
	r := sample(22)
	if err := errors.Join(s.Append(r), s.Close()); err != nil || r.Number != 23 {
		t.Errorf("number %d, %v", r.Number, err)
	}
	if got := readAll(t, dir, Filter{Number: 20}); len(got) != 1 || got[0].Number != 20 || len(readAll(t, dir, Filter{})) != 23 {
		t.Errorf("report 20: %+v", got)
	}
}

func segmentNames(t *testing.T, dir string) []string {
	t.Helper()
	all, err := filepath.Glob(filepath.Join(dir, "*.reports"))
	must.OK(t, err)
	for i := range all {
		all[i] = filepath.Base(all[i])
	}
	return all
}

// TestForeignFiles: what is no segment of ours does no harm.
func TestForeignFiles(t *testing.T) {
	dir := t.TempDir()
	fill(t, dir, Limits{}, 2)
	for name, text := range map[string]string{"README": "hello", "x.reports": "not one", "00000000000000000007.reports": segmentMagic + "\xff\xff\xff\xff\xff\xff\xff\xff", "00000000000000000008.reports": ""} {
		must.OK(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	if n := len(readAll(t, dir, Filter{})); n != 2 {
		t.Errorf("%d reports", n)
	}
	fill(t, dir, Limits{}, 1)
	if n := len(readAll(t, dir, Filter{})); n != 3 {
		t.Errorf("%d reports", n)
	}
}

// TestLargestReport: the largest report that the limits allow fits a record.
func TestLargestReport(t *testing.T) {
	dir := t.TempDir()
	s, err := Open(dir, Limits{})
	must.OK(t, err)
	r := sample(0)
	r.Bytes.Primary, r.Bytes.Secondary = make([]byte, 2*MaxContext), make([]byte, 2*MaxContext)
	r.Detail = Clean(strings.Repeat("\x00", 100000), maxText)
	for i := range maxRanges {
		r.Bytes.Different = append(r.Bytes.Different, [2]int{i * 100, i*100 + 1})
	}
	r.LeftOut = map[string]uint64{"rate": 1 << 62, "queue": 1 << 62, "disk": 1 << 62}
	for i := range 20 {
		r.Checkpoint.Reasons = append(r.Checkpoint.Reasons, fmt.Sprint("silence-secondary ", i))
	}
	must.OK(t, s.Append(r))
	must.OK(t, s.Close())
}
