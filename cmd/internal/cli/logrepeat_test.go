package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
)

// countLines returns how many lines there are of each VM, and how many they stand for.
func countLines(t *testing.T, log []byte) (written, reported map[string]int) {
	written, reported = map[string]int{}, map[string]int{}
	for line := range bytes.Lines(log) {
		entry := struct {
			Pair    string
			Repeats int
		}{Repeats: 1}
		if err := json.Unmarshal(line, &entry); err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		written[entry.Pair]++
		reported[entry.Pair] += entry.Repeats
	}
	return written, reported
}

func TestPermanentConditionIsSummarised(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		w := newRepeatFilter(&out)
		log := zerolog.New(w)
		const minutes, perMinute = 180, 120
		for i := range minutes * perMinute {
			log.Info().Str("pair", "busy").Int("id", i).Msg(fmt.Sprintf("the guests differ at byte %d", i))
			if i%perMinute == 0 {
				log.Info().Str("pair", "quiet").Msg("the guests differ at byte 1")
			}
			time.Sleep(time.Minute / perMinute)
		}
		w.Flush()
		written, reported := countLines(t, out.Bytes())
		if written["busy"] > burst+minutes+1 || reported["busy"] != minutes*perMinute {
			t.Errorf("%d lines stand for %d of %d", written["busy"], reported["busy"], minutes*perMinute)
		}
		if written["quiet"] != minutes {
			t.Errorf("another VM has %d of its %d lines", written["quiet"], minutes)
		}
	})
}

func TestKindsAreBounded(t *testing.T) {
	var out bytes.Buffer
	w := newRepeatFilter(&out)
	log := zerolog.New(w)
	for i := range 2 * maxKinds {
		log.Info().Str("pair", fmt.Sprint(i)).Msg("once")
	}
	if written, _ := countLines(t, out.Bytes()); len(written) != 2*maxKinds || len(w.kinds) > maxKinds {
		t.Errorf("%d lines, %d kinds", len(written), len(w.kinds))
	}
}

// FuzzWrite: no text of a message or a field loses a line, or breaks its JSON.
func FuzzWrite(f *testing.F) {
	f.Add(`"message":"`, `"pair":"x`)
	f.Fuzz(func(t *testing.T, field, message string) {
		var out bytes.Buffer
		w := newRepeatFilter(&out)
		log := zerolog.New(w)
		for range 2 * burst {
			log.Info().Str("detail", field).Msg(message)
		}
		w.Flush()
		if _, reported := countLines(t, out.Bytes()); reported[""] != 2*burst {
			t.Errorf("%v", reported)
		}
	})
}
