package capture

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"colod/compare/report"
)

// This file runs colod-capture as a child process, and defines the JSON that colod exchanges with
// it.

// Program is the name of the program that works with captures.
const Program = "colod-capture"

// Request is what the program reads from its standard input. One of its fields is set.
type Request struct {
	Compare *Comparison `json:",omitempty"`
	Convert *Conversion `json:",omitempty"`
}

// Comparison names the captures of two machines.
type Comparison struct {
	Primary, Secondary string
	Options            Options
}

// Conversion names a recording, and the capture to be written.
type Conversion struct{ From, To string }

// Answer is what the program prints. Answers with Progress or a Report come before the last one.
type Answer struct {
	Progress  *Progress      `json:",omitempty"`
	Report    *report.Report `json:",omitempty"`
	Compared  *Result        `json:",omitempty"`
	Converted *Converted     `json:",omitempty"`
	Error     string         `json:",omitempty"`
}

// Progress says how far a request is that takes long.
type Progress struct {
	What  string
	Share float64
	Size  int64 // of all, in bytes
}

// errInterrupted says that somebody has ended the command.
var errInterrupted = errors.New("interrupted")

func ask(ctx context.Context, req Request, interim func(Answer)) (Answer, error) {
	path, err := find()
	if err != nil {
		return Answer{}, err
	}
	in, err := json.Marshal(req)
	if err != nil {
		return Answer{}, err
	}
	cmd := exec.CommandContext(ctx, path)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // it removes what it has begun to write
	cmd.WaitDelay = 5 * time.Second
	cmd.Stdin = bytes.NewReader(in)
	var said bytes.Buffer
	cmd.Stderr = &said
	out, err := cmd.StdoutPipe()
	if err != nil {
		return Answer{}, err
	}
	if err := cmd.Start(); err != nil {
		return Answer{}, err
	}
	answer, unread := last(json.NewDecoder(out), interim)
	err = cmd.Wait()
	switch {
	case ctx.Err() != nil:
		return Answer{}, errInterrupted
	case err != nil:
		return Answer{}, failure(path, err, said.String())
	case unread != nil:
		return Answer{}, fmt.Errorf("%s: it does not answer as this release does: %w", path, unread)
	case answer.Error != "":
		return Answer{}, errors.New(answer.Error)
	}
	return answer, nil
}

// last gives the answers with progress or a report to interim, and returns the one behind them.
func last(in *json.Decoder, interim func(Answer)) (a Answer, err error) {
	for {
		a = Answer{}
		if err := in.Decode(&a); err != nil || a.Progress == nil && a.Report == nil {
			return a, err
		}
		interim(a)
	}
}

// failure says why the program ended without an answer.
func failure(path string, err error, said string) error {
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		status, ok := exit.Sys().(syscall.WaitStatus)
		if ok && status.Signal() == syscall.SIGKILL || strings.Contains(said, "out of memory") {
			return errors.New("this machine has too little memory for it: take a part of the captures (tcpdump -r big.pcap -w part.pcap port 80)")
		}
	}
	return fmt.Errorf("%s: %w: %s", path, err, strings.TrimSpace(said))
}

// find looks for the program beside this one, where packages install it, and in PATH.
func find() (string, error) {
	self, err := os.Executable()
	if err == nil {
		self, err = filepath.EvalSymlinks(self)
	}
	if err != nil {
		return "", err
	}
	dir := filepath.Dir(self)
	for _, p := range []string{filepath.Join(dir, Program), filepath.Join(dir, "..", "lib", "colod", Program)} {
		if _, err := os.Stat(p); err == nil {
			return p, nil
		}
	}
	if p, err := exec.LookPath(Program); err == nil {
		return p, nil
	}
	return "", fmt.Errorf("the program %s is missing: install colod's package, or put it into %s (make build makes it)", Program, dir)
}
