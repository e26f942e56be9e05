package client

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"

	"colod/deploy/lab/workload/pattern"
)

// DialFunc connects to a TCP port of the VM.
type DialFunc func(ctx context.Context, port int) (net.Conn, error)

// File names a file of the VM. Package pattern computes its bytes from Number. The VM's side is in
// guest/files.go.
type File struct {
	Place  string // "memory" or "disk"
	Number uint64
}

func (f File) String() string { return fmt.Sprintf("%s/%d", f.Place, f.Number) }

// Files makes the VM write, receive, read and check large files. Each call has a connection of
// its own and returns when the VM is done. Rates are in bytes per second; 0 means no limit.
type Files struct{ Dial DialFunc }

// Write makes the VM compute a file.
func (c Files) Write(ctx context.Context, f File, size, rate int64) error {
	return c.Dial.transfer(ctx, http.MethodPost, fmt.Sprintf("/files/%s?size=%d&rate=%d", f, size, rate), nil, size)
}

// WriteDiffering is Write with other bytes in each copy of the VM. Check fails while the file
// exists.
func (c Files) WriteDiffering(ctx context.Context, f File, size, rate int64) error {
	return c.Dial.transfer(ctx, http.MethodPost, fmt.Sprintf("/files/%s?size=%d&rate=%d&differ=1", f, size, rate), nil, size)
}

// Upload sends a file to the VM, which keeps it.
func (c Files) Upload(ctx context.Context, f File, size, rate int64) error {
	return c.Dial.transfer(ctx, http.MethodPut, "/files/"+f.String(), pattern.NewReader(f.Number, size, rate), size)
}

// Read makes the VM read a file of the given size from its disk into its page cache.
func (c Files) Read(ctx context.Context, f File, size, rate int64) error {
	return c.Dial.transfer(ctx, http.MethodGet, fmt.Sprintf("/files/%s?rate=%d", f, rate), nil, size)
}

// Remove deletes a file.
func (c Files) Remove(ctx context.Context, f File) error {
	return c.Dial.transfer(ctx, http.MethodDelete, "/files/"+f.String(), nil, 0)
}

// Check makes the VM compare every byte of its files. It fails unless the VM has exactly the
// files of want, with these sizes.
func (c Files) Check(ctx context.Context, want map[File]int64) error {
	answer, err := c.Dial.request(ctx, http.MethodGet, "/files", nil, 0)
	if err != nil {
		return err
	}
	lines := map[string]bool{}
	for line := range strings.Lines(answer) {
		lines[strings.TrimSpace(line)] = true
	}
	ok := len(lines) == len(want)
	for f, size := range want {
		ok = ok && lines[fmt.Sprintf("%s %d", f, size)]
	}
	if !ok {
		return fmt.Errorf("check the VM's files: it has %q, want %v", answer, want)
	}
	return nil
}

func (dial DialFunc) transfer(ctx context.Context, method, path string, body io.Reader, size int64) error {
	answer, err := dial.request(ctx, method, path, body, size)
	if err == nil && answer != strconv.FormatInt(size, 10) {
		err = fmt.Errorf("%s %s: the VM counts %s bytes, want %d", method, path, answer, size)
	}
	return err
}

func (dial DialFunc) request(ctx context.Context, method, path string, body io.Reader, size int64) (string, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://guest"+path, body)
	if err != nil {
		return "", err
	}
	if body != nil {
		req.ContentLength = size
	}
	transport := &http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx, 80) },
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return "", fmt.Errorf("%s %s: %w", method, path, err)
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	answer := strings.TrimSpace(string(data))
	if err != nil {
		return "", fmt.Errorf("%s %s: %w", method, path, err)
	}
	if resp.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, answer)
	}
	return answer, nil
}
