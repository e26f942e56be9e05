package line

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"time"
)

// This file runs a line, the emulated link of line.go, in a process of its own. Other processes
// change the line's settings and read its counts through a unix socket.

// processWord is the first argument of a process that carries a line.
const processWord = "carry-lab-line"

// Each program that makes labs can carry a line, also a test or a benchmark. The lab's colod does
// not do it for them, because the two colods that a benchmark compares must get the same line.
func init() {
	if len(os.Args) == 5 && os.Args[1] == processWord {
		fmt.Fprintln(os.Stderr, serve(Taps{Near: os.Args[2], Far: os.Args[3]}, Remote(os.Args[4])))
		os.Exit(1)
	}
}

// Remote is a line in a process of its own, which outlives the one that has started it. The value
// is the path of its control socket.
type Remote string

// MakeCommand returns the command line of that process. It makes a line without delay or loss
// between two new taps, and runs until it is killed.
func (r Remote) MakeCommand(nearTap, farTap string) ([]string, error) {
	self, err := os.Executable()
	return []string{self, processWord, nearTap, farTap, string(r)}, err
}

// Set is [Line.Set].
func (r Remote) Set(ctx context.Context, s Settings) error {
	_, err := r.ask(ctx, &s)
	return err
}

// ReadCounts is [Line.ReadCounts].
func (r Remote) ReadCounts(ctx context.Context) (Counts, error) { return r.ask(ctx, nil) }

// patience limits one exchange on the control socket.
const patience = time.Minute

func (r Remote) ask(ctx context.Context, s *Settings) (counts Counts, err error) {
	c, err := (&net.Dialer{}).DialContext(ctx, "unix", string(r))
	if err != nil {
		return counts, fmt.Errorf("reach the lab's line: %w (lab up --line makes one)", err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(patience))
	if err = json.NewEncoder(c).Encode(s); err == nil {
		err = json.NewDecoder(c).Decode(&counts)
	}
	if err != nil {
		return counts, fmt.Errorf("ask the lab's line at %s: %w", r, err)
	}
	return counts, nil
}

// serve returns only after a failure. The taps exist before the socket does.
func serve(taps Taps, r Remote) error {
	l, err := Open(taps)
	if err != nil {
		return err
	}
	listener, err := net.Listen("unix", string(r))
	if err != nil {
		return err
	}
	failed := make(chan error)
	go func() {
		for {
			c, err := listener.Accept()
			if err != nil {
				failed <- err
				return
			}
			go l.answer(c)
		}
	}()
	select {
	case err = <-failed:
	case err = <-l.ended:
	}
	return err
}

func (l *Line) answer(c net.Conn) {
	defer c.Close()
	c.SetDeadline(time.Now().Add(patience))
	var s *Settings
	if json.NewDecoder(io.LimitReader(c, 4<<10)).Decode(&s) != nil {
		return // the caller reports the missing answer
	}
	if s != nil {
		l.Set(*s)
	}
	_ = json.NewEncoder(c).Encode(l.ReadCounts())
}
