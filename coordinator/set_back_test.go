package coordinator

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/internal/test/must"
)

// TestClockSetBack: the host's clock was an hour ahead and has been set back. What happens from
// then on is shown all the same.
func TestClockSetBack(t *testing.T) {
	t.Parallel()
	ahead := time.Now().Add(time.Hour)
	p := newTestPair(t)
	a := p.prepare("a")
	kept := filepath.Join(a.cfg.StateDir, "checkpoints", "00000001.jsonl")
	line := fmt.Sprintf(`{"pair":"g","list":[{"n":1,"time":%q,"reasons":["old"]}]}`+"\n", ahead.Format(time.RFC3339Nano))
	must.OK(t, errors.Join(os.MkdirAll(filepath.Dir(kept), 0o700), os.WriteFile(kept, []byte(line), 0o600)))
	p.launch(a)
	p.start("b")
	p.protected("a", "b")
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()

	var reasons []string
	if err := a.client.Checkpoints(ctx, "g", "all", func(r api.CheckpointRecord) error {
		reasons = append(reasons, r.Reasons...)
		return nil
	}); err != nil || fmt.Sprint(reasons) != "[old arming]" {
		t.Errorf("checkpoints for %v, %v", reasons, err)
	}

	// Somebody follows the events since one that has the old time.
	enough := errors.New("enough")
	following := make(chan error, 1)
	go func() {
		following <- a.client.Select(ctx, api.EventQuery{Since: ahead, Routine: true}, func(api.Event) error { return enough })
	}()
	for len(following) == 0 && ctx.Err() == nil { // until the follower is there
		if _, err := a.client.Ask(ctx, "g", pair.OpCheckpoint, -1); err != nil {
			t.Fatal(err)
		}
	}
	if err := <-following; !errors.Is(err, enough) {
		t.Errorf("following: %v", err)
	}
}
