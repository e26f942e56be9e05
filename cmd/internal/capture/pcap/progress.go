package pcap

import (
	"encoding/json"
	"io"
	"time"

	"colod/cmd/internal/capture"
)

// This file reports to colod, which has started this program, how far a long comparison is.

// shown is a reader that shows how far it is in a file.
type shown struct {
	in       io.Reader
	what     string
	at, size int64
	show     func(capture.Progress)
}

func (s *shown) Read(p []byte) (int, error) {
	n, err := s.in.Read(p)
	s.at += int64(n)
	s.show(capture.Progress{What: s.what, Share: float64(s.at) / float64(max(s.size, 1)), Size: s.size})
	return n, err
}

// quiet is the time before the first report of progress, and pace the least time between two
// reports.
const (
	quiet = time.Second
	pace  = 200 * time.Millisecond
)

// teller writes progress for the program that asked, not more often than people can read.
func teller(out *json.Encoder, now func() time.Time) func(capture.Progress) {
	next := now().Add(quiet)
	return func(p capture.Progress) {
		if at := now(); !at.Before(next) {
			next = at.Add(pace)
			_ = out.Encode(capture.Answer{Progress: &p}) // the answer will fail too
		}
	}
}
