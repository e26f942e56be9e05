package host

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/rs/zerolog"

	"colod/internal/util/statefile"
	"colod/proxy"
	"colod/qmp"
)

// After a takeover, the VM's TCP sequence numbers differ from those that its clients know. The data
// path (package proxy) rewrites them for each connection that was open then. This file saves the
// data path's table of these connections, and restores it after a restart of colod.

// connections stores the connections that have survived a takeover, in QEMU's run directory. Their
// sequence numbers must be rewritten for as long as they live, so a restarted colod needs them too.
type connections struct {
	dir  string
	card int // number of the network card that the connections use
	log  zerolog.Logger

	mu   sync.Mutex
	next *[]byte // the table to write next; nil: there is nothing to write
	busy bool    // a goroutine writes
	work sync.WaitGroup
}

// fileConnections is the file's name. Its first line is the identity of the QEMU that it belongs
// to.
const fileConnections = "connections"

func (c *connections) path() string {
	name := fileConnections
	if c.card > 0 {
		name += fmt.Sprintf("-%d", c.card)
	}
	return filepath.Join(c.dir, name)
}

// save has the encoded table of connections written in the background; nil removes the file.
func (c *connections) save(b []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.next = &b
	if !c.busy {
		c.busy = true
		c.work.Go(c.write)
	}
}

func (c *connections) write() {
	for {
		c.mu.Lock()
		b := c.next
		c.next = nil
		c.busy = b != nil
		c.mu.Unlock()
		if b == nil {
			return
		}
		if err := c.put(*b); err != nil {
			c.log.Warn().Err(err).Msg("connections that survived the takeover end if colod stops before them")
		}
	}
}

func (c *connections) put(b []byte) error {
	path := c.path()
	if b == nil {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("forget connections: %w", err)
		}
		return nil
	}
	id, err := qmp.Identity(c.dir)
	if err == nil {
		err = statefile.Replace(path, append([]byte(id+"\n"), b...))
	}
	if err != nil {
		return fmt.Errorf("save connections: %w", err)
	}
	return nil
}

// load returns the table that was saved for the QEMU that runs now; nil if there is none.
func (c *connections) load() ([]byte, error) {
	b, err := os.ReadFile(c.path())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("load connections: %w", err)
	}
	saved, table, ok := strings.Cut(string(b), "\n")
	id, err := qmp.Identity(c.dir)
	if !ok || errors.Is(err, qmp.ErrNoQEMU) || err == nil && id != saved {
		return nil, c.put(nil) // the file belongs to an earlier QEMU
	}
	if err != nil {
		return nil, fmt.Errorf("load connections: %w", err)
	}
	return []byte(table), nil
}

// Close closes the data path, and waits until its connections are saved.
func (d hostDataPath) Close() error {
	err := d.Proxy.Close()
	d.conns.work.Wait()
	return err
}

// RunUnprotected lets the data path serve an unprotected VM. First it restores the connections that an
// earlier colod has saved.
func (d hostDataPath) RunUnprotected(ctx context.Context) error {
	saved, err := d.conns.load()
	if err == nil && saved != nil {
		err = d.RestoreAdjusted(ctx, saved)
	}
	switch {
	case errors.Is(err, proxy.ErrRole): // the data path has them already
	case err != nil:
		d.conns.log.Warn().Err(err).Msg("connections that survived a takeover are lost")
	case saved != nil:
		d.conns.log.Info().Msg("connections that survived a takeover continue")
	}
	return d.Proxy.RunUnprotected(ctx)
}
