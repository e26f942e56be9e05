package pcap

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"syscall"
	"time"

	"colod/cmd/internal/capture"
	"colod/compare/recording"
	"colod/compare/report"
)

// Serve is the work of colod-capture. It reads one request of colod from in, compares two captures
// or converts a recording, and writes the answers to out.
func Serve(in io.Reader, out io.Writer) error {
	var req capture.Request
	if err := json.NewDecoder(in).Decode(&req); err != nil {
		return fmt.Errorf("colod calls this program for colod compare and colod replay --pcapng: %w", err)
	}
	answers := json.NewEncoder(out)
	var a capture.Answer
	var err error
	switch {
	case req.Compare != nil:
		a.Compared, err = compareFiles(req.Compare, teller(answers, time.Now), func(r *report.Report) {
			_ = answers.Encode(capture.Answer{Report: r}) // colod counts the reports
		})
	case req.Convert != nil:
		ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
		defer stop()
		a.Converted, err = convert(ctx, req.Convert.From, req.Convert.To)
	default:
		err = errors.New("nothing that this release can do was asked for")
	}
	if err != nil {
		a = capture.Answer{Error: err.Error()}
	}
	return answers.Encode(a)
}

func compareFiles(c *capture.Comparison, show func(capture.Progress), found func(*report.Report)) (*capture.Result, error) {
	a, err := Read(c.Primary, show)
	if err != nil {
		return nil, err
	}
	defer a.Close()
	b, err := Read(c.Secondary, show)
	if err != nil {
		return nil, err
	}
	defer b.Close()
	if !a.isInMemory() && !b.isInMemory() {
		// The heap is small, so the setting for reading would make the collector run all the time.
		runtime.GC() // the tables that reading needed must not count for the next limit
		defer debug.SetGCPercent(debug.SetGCPercent(100))
	}
	return Compare(a, b, c.Options, show, found)
}

// convert writes the frames of a recording as a capture. If it is interrupted, it leaves nothing.
func convert(ctx context.Context, from, to string) (*capture.Converted, error) {
	in, err := os.Open(from)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	h, err := recording.Info(in)
	if err == nil {
		_, err = in.Seek(0, io.SeekStart)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", from, err)
	}
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, os.ErrExist) {
		return nil, fmt.Errorf("%s exists: remove it, or name another file", to)
	}
	if err != nil {
		return nil, err
	}
	done := &capture.Converted{VM: h.VM, File: to}
	w, err := NewWriter(out, fmt.Sprintf("VM %s, host %s", report.Clean(h.VM, 64), report.Clean(h.Host, 64)))
	if err == nil {
		_, done.Whole, err = recording.Frames(in, func(at time.Time, fromVM bool, ether []byte) error {
			done.Frames++
			return errors.Join(ctx.Err(), w.Frame(at, fromVM, ether))
		})
		err = errors.Join(err, w.Close())
	}
	if err = errors.Join(err, out.Close()); err != nil {
		os.Remove(to)
		return nil, fmt.Errorf("write %s from %s: %w", to, from, err)
	}
	return done, nil
}
