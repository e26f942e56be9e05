package transfer

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"

	"colod/deploy/lab/workload/pattern"
)

// This file sends and checks the bytes of each kind of Transfer. t.outer is the socket on the lab's
// client. t.inner is the socket on the host inside, a machine without colod that the VM routes to.
// Package pattern says which byte belongs at each position.

// runUpload compares the VM's digest of the stream with its own.
func (t *Transfer) runUpload() error {
	digest := sha256.New()
	body, err := t.askVM(http.MethodPost, "/upload", io.TeeReader(t.openSource(), digest))
	if err != nil {
		return err
	}
	got, err := io.ReadAll(io.LimitReader(body, 1<<10))
	if want := fmt.Sprintf("%x\n", digest.Sum(nil)); err == nil && string(got) != want {
		return fmt.Errorf("the VM has received other bytes: its digest is %q, want %q", got, want)
	}
	return err
}

// runDownload reads the beginning of a file that is too large to end.
func (t *Transfer) runDownload() error {
	body, err := t.askVM(http.MethodGet, "/static/1000000m", nil)
	if err != nil {
		return err
	}
	return t.checkStream(body, t.isEnding.Load, func(b []byte, at int64) {
		for done := 0; done < len(b); {
			done += copy(b[done:], pattern.Static(at+int64(done)))
		}
	})
}

func (t *Transfer) askVM(method, path string, body io.Reader) (io.Reader, error) {
	req, err := http.NewRequest(method, "http://guest"+path, body)
	if err != nil {
		return nil, err
	}
	if err := req.Write(t.outer); err != nil {
		return nil, err
	}
	resp, err := http.ReadResponse(bufio.NewReader(t.outer), req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s %s: %s", method, path, resp.Status)
	}
	return resp.Body, nil
}

// runThrough sends from the client to the host inside.
func (t *Transfer) runThrough() error {
	var sent int64
	sendErr := make(chan error, 1)
	go func() {
		var err error
		if sent, err = io.Copy(t.outer, t.openSource()); err == nil {
			err = t.outer.CloseWrite()
		}
		if err != nil {
			t.inner.Close()
		}
		sendErr <- err
	}()
	err := t.checkStream(t.inner, func() bool { return false }, func(b []byte, at int64) {
		pattern.Fill(b, uint64(t.Port()), uint64(at))
	})
	if !errors.Is(err, io.EOF) || !t.isEnding.Load() {
		t.resetConnection()
		return errors.Join(err, <-sendErr)
	}
	if err := <-sendErr; err != nil {
		return err
	}
	if got := t.received.Load(); got != sent {
		return fmt.Errorf("%d bytes have arrived, but %d were sent", got, sent)
	}
	return nil
}

// checkStream compares all that it reads with what fill writes for that position, until isDone.
func (t *Transfer) checkStream(r io.Reader, isDone func() bool, fill func(b []byte, at int64)) error {
	got, want := make([]byte, 32<<10), make([]byte, 32<<10)
	for !isDone() {
		n, err := r.Read(got)
		at := t.received.Load()
		if fill(want[:n], at); !bytes.Equal(got[:n], want[:n]) {
			return fmt.Errorf("wrong bytes among the %d from position %d on", n, at)
		}
		t.received.Add(int64(n))
		if err != nil {
			return fmt.Errorf("read at position %d: %w", at+int64(n), err)
		}
	}
	return nil
}
