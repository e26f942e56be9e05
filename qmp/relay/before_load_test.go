package relay

import (
	"bytes"
	"context"
	"errors"
	"io"
	"testing"
	"testing/iotest"
	"time"
)

// TestBeforeLoad: it runs once in each checkpoint, before the primary hears that the secondary has
// stopped. After an error the primary never hears that.
func TestBeforeLoad(t *testing.T) {
	checkpoint := []byte{3: msgReply, 7: msgReceived, 11: msgLoaded}
	var back io.Reader = bytes.NewReader([]byte{3: msgReady})
	for range 3 {
		for word := 0; word < len(checkpoint); word += 4 { // QEMU waits for the primary between its messages
			back = io.MultiReader(back, bytes.NewReader(checkpoint[word:word+4]))
		}
	}
	var passed bytes.Buffer
	var at []int
	r := newRelay(Options{BeforeLoad: func(context.Context) error {
		if at = append(at, passed.Len()); len(at) == 3 {
			return iotest.ErrTimeout
		}
		return nil
	}})
	r.track.start(time.Now(), &r.forward, &r.wire)
	err := r.pumpBack(&passed, back)
	if !errors.Is(err, iotest.ErrTimeout) || len(at) != 3 || at[0] != 4 || at[1] != 16 || passed.Len() != 28 {
		t.Errorf("called after %v bytes, %d were passed on: %v", at, passed.Len(), err)
	}
}
