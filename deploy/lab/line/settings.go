package line

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"colod/internal/util/usertext"
)

// Example has each property of a line, as [Parse] reads them.
const Example = "rate=20mbit,rtt=20ms,queue=30ms,loss=0.5%,reorder=1%,duplicate=1%"

// Settings are the properties of a line, which is an emulated link between two taps (line.go). They
// are the same in both directions. The zero value is a perfect line.
type Settings struct {
	Rate  float64       // bits of Ethernet frames per second; 0: no limit
	RTT   time.Duration // added to a round trip, half in each direction
	Queue time.Duration // the longest that a frame waits for the rate; 0: until maxBytes wait
	// Loss, Reorder and Duplicate are the shares of the frames that are hit, from 0 to 1.
	Loss, Reorder, Duplicate float64
	// Seed decides which frames are hit, by their number since the settings were made.
	Seed uint64
	// Holes makes each TCP connection lose one segment and all its retransmissions. That keeps
	// the connection in its recovery from loss for as long as a test needs.
	Holes bool
}

const maxTime = 10 * time.Second

// Parse reads settings such as [Example]. Each key is optional.
func Parse(text string) (Settings, error) {
	var s Settings
	seen := map[string]bool{}
	for item := range strings.SplitSeq(text, ",") {
		key, value, _ := strings.Cut(item, "=")
		key = strings.TrimSpace(key)
		if seen[key] {
			return Settings{}, fmt.Errorf("%s is given twice: leave one out", key)
		}
		seen[key] = true
		if err := s.setKey(key, strings.TrimSpace(value)); err != nil {
			return Settings{}, fmt.Errorf("%q: %w", item, err)
		}
	}
	if s.Queue > 0 && s.Rate == 0 {
		return Settings{}, errors.New("a queue fills only behind a rate: add one, such as rate=20mbit")
	}
	return s, nil
}

func (s *Settings) setKey(key, value string) (err error) {
	switch key {
	case "rate":
		s.Rate, err = parseRate(value)
	case "rtt":
		s.RTT, err = parseTime(value)
	case "queue":
		if s.Queue, err = parseTime(value); err == nil && s.Queue == 0 {
			err = errors.New("want a time above 0, or leave the key out for a queue without a limit")
		}
	case "loss":
		s.Loss, err = parseShare(value)
	case "reorder":
		s.Reorder, err = parseShare(value)
	case "duplicate":
		s.Duplicate, err = parseShare(value)
	case "seed":
		if s.Seed, err = strconv.ParseUint(value, 10, 64); err != nil {
			err = errors.New("want a whole number, such as 7")
		}
	default:
		err = errors.New("want rate, rtt, queue, loss, reorder, duplicate or seed, as in " + Example)
	}
	return err
}

// parseRate reads the units of tc(8), which --wire takes too.
func parseRate(text string) (float64, error) {
	for unit, bits := range map[string]float64{"kbit": 1e3, "mbit": 1e6, "gbit": 1e9} {
		if n, ok := parseNumber(strings.ToLower(text), unit); ok && n*bits >= 1e3 && n*bits <= 1e10 {
			return n * bits, nil
		}
	}
	return 0, errors.New("want a rate from 1kbit to 10gbit, such as 20mbit")
}

func parseTime(text string) (time.Duration, error) {
	d, err := usertext.ParseDuration(text)
	if err != nil || d < 0 || d > maxTime {
		return 0, fmt.Errorf("want a time of at most %s, such as 20ms", maxTime)
	}
	return d, nil
}

func parseShare(text string) (float64, error) {
	if n, ok := parseNumber(text, "%"); ok && n >= 0 && n <= 100 {
		return n / 100, nil
	}
	return 0, errors.New("want a share from 0% to 100%, such as 0.5%")
}

func parseNumber(text, unit string) (float64, bool) {
	number, hasUnit := strings.CutSuffix(text, unit)
	n, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
	return n, hasUnit && err == nil
}
