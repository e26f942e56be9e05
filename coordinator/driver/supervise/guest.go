package supervise

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"colod/qmp"
)

// This file watches the operating system inside the VM, by its watchdog device and its guest agent.

// guestBite is how long Look reports that the guest's watchdog has expired.
const guestBite = time.Minute

// maxAgentReply bounds one line from a guest agent, in bytes.
const maxAgentReply = 64 << 10

// GuestWatch tracks the guest operating system: how often it has booted, and whether its watchdog
// device has expired recently. A takeover cannot fix a guest that hangs, because both copies behave
// the same. So such a problem is only reported.
type GuestWatch struct {
	Boots atomic.Uint64 // starts and resets of the VM since colod started

	mu     sync.Mutex // guards the fields below
	bitten time.Time  // when the watchdog last expired; zero if it never has
	action string     // what QEMU did then
}

// Bite records QEMU's WATCHDOG event, which means that the guest did not feed its watchdog device.
// It returns the action that QEMU took.
func (w *GuestWatch) Bite(e qmp.Event) (action string) {
	var d struct{ Action string }
	_ = json.Unmarshal(e.Data, &d) // an unreadable event has no action
	w.mu.Lock()
	defer w.mu.Unlock()
	w.bitten, w.action = time.Now(), d.Action
	return d.Action
}

// Look returns an error if the guest's watchdog has expired within the last minute.
func (w *GuestWatch) Look() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.bitten.IsZero() || time.Since(w.bitten) > guestBite {
		return nil
	}
	return fmt.Errorf("the VM's watchdog device expired %s ago; QEMU's action is %q", time.Since(w.bitten).Round(time.Second), w.action)
}

// AskAgent checks that the QEMU guest agent on a unix socket responds. It sends guest-sync
// (qga/qapi-schema.json), which echoes a number. Replies that were meant for an earlier client may
// come first, and are skipped.
func AskAgent(ctx context.Context, path string) error {
	conn, err := (&net.Dialer{}).DialContext(ctx, "unix", path)
	if err != nil {
		return err
	}
	defer conn.Close()
	if t, ok := ctx.Deadline(); ok {
		if err := conn.SetDeadline(t); err != nil {
			return err
		}
	}
	id := rand.Int32()
	if _, err := fmt.Fprintf(conn, "{\"execute\":\"guest-sync\",\"arguments\":{\"id\":%d}}\n", id); err != nil {
		return err
	}
	r := bufio.NewScanner(conn)
	r.Buffer(make([]byte, 0, 1024), maxAgentReply)
	for range 100 {
		if !r.Scan() {
			break
		}
		var reply struct{ Return *int64 }
		if json.Unmarshal(bytes.TrimSpace(r.Bytes()), &reply) == nil && reply.Return != nil && *reply.Return == int64(id) {
			return nil
		}
	}
	if err := r.Err(); err != nil {
		return err
	}
	return errors.New("it closed the connection, or sent something else")
}
