package inputlog

import (
	"bytes"
	"testing"
)

func TestDeprecatedGuestAcked(t *testing.T) {
	l := New()
	key, p, b := segment(100, 10, 0)
	l.Add(1, key, p, b)
	_, p, b = segment(110, 10, 0)
	l.Add(1, key, p, b)
	l.GuestAcked(key, 110)
	if got := replayed(l); !bytes.Equal(got, []byte{110}) {
		t.Errorf("replay %v after the first segment was acknowledged", got)
	}
	l.GuestReset(key)
	if got := replayed(l); len(got) != 0 {
		t.Errorf("replay %v after a reset", got)
	}
}
