package relay

import (
	"testing"
	"time"
)

func TestShortOfMemory(t *testing.T) {
	const calm = "some avg10=0.40 avg60=99.00 avg300=0.00 total=7\nfull avg10=50.00 avg60=0.00 avg300=0.00 total=0\n"
	for _, c := range []struct {
		name, info, stalls string
		want               bool
	}{
		{"enough", "MemTotal:       24684284 kB\nMemFree: 10 kB\nMemAvailable:   14123456 kB\n", calm, false},
		{"little left", "MemTotal:       24684284 kB\nMemFree: 10 kB\nMemAvailable:   1123456 kB\n", calm, true},
		{"programs wait", "MemTotal:       24684284 kB\nMemAvailable:   14123456 kB\n", "some avg10=10.02 avg60=0.00 avg300=0.00 total=7\n", true},
		{"the kernel says nothing", "", "", false},
	} {
		if got := short([]byte(c.info), []byte(c.stalls), 0); got != c.want {
			t.Errorf("%s: short %v", c.name, got)
		}
	}
	if short([]byte("MemTotal: 24684284 kB\nMemAvailable: 1123456 kB\n"), []byte(calm), 10<<30) {
		t.Error("the cache of ZFS counts as used")
	}
}

// TestRoomGivesWay: under pressure the store is small within seconds, and it grows back only after
// minutes without.
func TestRoomGivesWay(t *testing.T) {
	pressed := false
	r := room{most: 64 << 10, now: 64 << 10, short: func() bool { return pressed }}
	at := time.Unix(1000, 0)
	run := func(seconds int) (pages int) {
		for range 10 * seconds { // it is asked more often than it looks
			at = at.Add(100 * time.Millisecond)
			pages, _ = r.look(at)
		}
		return pages
	}
	if n := run(100); n != 64<<10 {
		t.Errorf("%d pages without pressure", n)
	}
	pressed = true
	if n := run(2); n != 16<<10 {
		t.Errorf("%d pages after 2 s", n)
	}
	if n := run(10); n != leastPages {
		t.Errorf("%d pages after 12 s", n)
	}
	pressed = false
	if n := run(calmLooks - 1); n != leastPages {
		t.Errorf("%d pages a minute later", n)
	}
	if n := run(8 * calmLooks); n != 64<<10 {
		t.Errorf("%d pages after 9 minutes", n)
	}
	small := room{most: 10, now: 10, short: func() bool { return true }}
	if n, changed := small.look(at); n != 10 || changed {
		t.Errorf("a store of 10 pages has %d", n)
	}
}
