package tally

import (
	"testing"
	"time"
)

func TestRate(t *testing.T) {
	at := time.Unix(1000, 0)
	var r Rate
	check := func(what string, total, speed int64, left time.Duration) {
		t.Helper()
		if s, l := r.Left(total); s != speed || l != left {
			t.Errorf("%s: %d per second and %v left, want %d and %v", what, s, l, speed, left)
		}
	}
	check("nothing noted", 1000, 0, 0)
	r.Note(at, 0)
	check("one look", 1000, 0, 0)
	for i := range 600 { // looks come faster than marks are kept
		r.Note(at.Add(time.Duration(i)*100*time.Millisecond), int64(i)*10)
	}
	check("steady", 10990, 100, 50*time.Second)
	if len(r.marks) > 35 {
		t.Errorf("%d marks are kept", len(r.marks))
	}
	at = at.Add(time.Minute)
	for i := range 60 { // it has become slower
		r.Note(at.Add(time.Duration(i)*time.Second), 5990+int64(i))
	}
	check("slower", 6149, 1, 100*time.Second)
	r.Note(at.Add(time.Minute), 5)
	check("another one", 1000, 0, 0)
	r.Note(at.Add(62*time.Second), 5)
	check("standing", 1000, 0, 0)
}
