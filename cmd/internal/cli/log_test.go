package cli

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"colod/coordinator/config"
	"colod/internal/test/must"
)

// TestLogThatNobodyReads: the daemon goes on and can end, and the log later says how much it has
// lost.
func TestLogThatNobodyReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		journal, stderr := io.Pipe()
		log, flush, err := newLogger(config.Log{Level: "debug", Format: "json"}, stderr)
		must.OK(t, err)
		began := time.Now()
		for range 300 {
			log.Info().Msg(strings.Repeat("x", 4096))
		}
		if waited := time.Since(began); waited > 50*time.Millisecond {
			t.Errorf("the daemon has waited for %v", waited)
		}
		flush()
		go func() { flush(); stderr.Close() }()
		text, _ := io.ReadAll(journal)
		if kept := strings.Count(string(text), `"info"`); kept < 200 || !strings.Contains(string(text), `"lost":`) {
			t.Errorf("%d lines, and then %q", kept, text[max(len(text)-200, 0):])
		}
	})
}
