package qmp

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"colod/internal/test/must"
	"colod/qmp/qmptest"
)

// The connection to the monitor can end although QEMU lives: its VM may be the only copy that is
// left. colod connects again, and subscribers learn that the VM was stopped meanwhile.
func TestLostConnectionIsNoDeath(t *testing.T) {
	for name, end := range map[string]func(*qmptest.Conn) error{
		"garbage": func(c *qmptest.Conn) error { return c.Raw("{]\r\n") },
		"error without an id": func(c *qmptest.Conn) error {
			return c.Raw(`{"error": {"class": "GenericError", "desc": "JSON parse error"}}` + "\r\n")
		},
		"end": (*qmptest.Conn).Close,
	} {
		t.Run(name, func(t *testing.T) {
			ended := false
			path := qmptest.Serve(t, qmptest.Greeting, func(c *qmptest.Conn, cmd qmptest.Command) {
				switch {
				case cmd.Name == "query-cpus-fast":
					_ = c.Return(cmd, "[]")
				case cmd.Name == "stop" && !ended:
					ended = true
					_ = end(c)
				case ended:
					_ = c.Return(cmd, `{"status": "paused", "running": false}`)
				default:
					_ = c.Return(cmd, `{"status": "running", "running": true}`)
				}
			})
			ctx := testContext(t, time.Minute)
			v, err := Adopt(ctx, path) // the process that listens there is this one
			must.OK(t, err)
			defer v.Close()
			if v.PID() != os.Getpid() {
				t.Fatalf("process %d is adopted", v.PID())
			}
			events := v.Subscribe(0)
			if err := v.Stop(ctx); !errors.Is(err, ErrClosed) {
				t.Fatalf("the command under way ends with %v", err)
			}
			for _, want := range []string{EventReconnected, EventStop} {
				select {
				case e, ok := <-events.C:
					if !ok || e.Name != want {
						t.Fatalf("event %q, %v; want %s", e.Name, events.Err(), want)
					}
					if want == EventReconnected && !strings.Contains(string(e.Data), ErrClosed.Error()) {
						t.Errorf("the reason is %s", e.Data)
					}
				case <-v.Died():
					t.Fatalf("the VM counts as dead: %s", v.DeathReport())
				}
			}
			if s, err := v.QueryStatus(ctx); err != nil || s.Status != "paused" {
				t.Errorf("%+v, %v", s, err)
			}
			must.OK(t, v.Close())
			if _, ok := <-events.C; ok {
				t.Error("an event after Close")
			}
			<-v.Monitor().Done()
			select {
			case <-v.Died():
				t.Error("Close looks like a death")
			default:
			}
		})
	}
}
