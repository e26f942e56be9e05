// Package audit keeps a host's audit log: who asked the host for which operation, and with which
// outcome.
package audit

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"colod/coordinator/api"
	"colod/internal/util/bounded"
	"colod/internal/util/jsonl"
)

// Log appends to the audit log. Unless the disk hangs, each entry is on disk before its operation
// is answered. Entries are never removed, but an operator may move the file away at any time.
type Log struct {
	path string
	host string
	log  zerolog.Logger
	mu   sync.Mutex
}

// Open returns the audit log at path for the named host. The file is opened again for each entry.
func Open(path, host string, log zerolog.Logger) *Log {
	return &Log{path: path, host: host, log: log}
}

// Write appends an entry, and repeats it in colod's own log. If the file cannot be written, that
// log line has the error too.
func (a *Log) Write(e api.AuditEntry) {
	e.Time, e.Node = time.Now(), a.host
	err := bounded.Limit(writeWait, func() error { return a.add(e) })
	ev := a.log.Info()
	if err != nil {
		ev = a.log.Error().AnErr("audit", err)
	}
	ev.Str("pair", e.Pair).Str("what", e.What).Str("who", e.Who.Name).Interface("args", e.Args).Str("outcome", e.Outcome).
		Str("error", e.Error).Msg("operation")
}

// writeWait is how long an operation, or a takeover after fencing, waits for a state_dir that
// hangs.
const writeWait = 3 * time.Second

func (a *Log) add(e api.AuditEntry) error {
	line, err := json.Marshal(e)
	if err != nil {
		return fmt.Errorf("write audit log: %w", err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	f, err := os.OpenFile(a.path, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return fmt.Errorf("write audit log: %w", err)
	}
	// A crash may have left a last line without its newline. The new entry must not continue that
	// line.
	var last [1]byte
	if st, err := f.Stat(); err == nil && st.Size() > 0 {
		if _, err := f.ReadAt(last[:], st.Size()-1); err == nil && last[0] != '\n' {
			line = append([]byte{'\n'}, line...)
		}
	}
	_, err = f.Write(append(line, '\n'))
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("write audit log: %w", err)
	}
	return nil
}

// maxAuditLine is longer than any entry.
const maxAuditLine = 256 << 10

// Last returns the last n entries. If a VM is named, only that VM's entries count. Lines that are
// not entries, such as a line that a crash cut short, are left out.
func (a *Log) Last(n int, vm string) ([]api.AuditEntry, error) {
	f, err := os.Open(a.path)
	if errors.Is(err, fs.ErrNotExist) {
		return []api.AuditEntry{}, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read audit log %s: %w", filepath.Base(a.path), err)
	}
	defer f.Close()
	all := []api.AuditEntry{}
	for e, err := range jsonl.Whole[api.AuditEntry](f, maxAuditLine) {
		if err != nil {
			return nil, fmt.Errorf("read audit log: %w", err)
		}
		if vm != "" && e.Pair != vm {
			continue
		}
		if all = append(all, hideFenceArgs(e)); len(all) > n {
			all = all[1:]
		}
	}
	return all, nil
}

// AtSocket returns the user and the process at the other end of a unix socket, as the kernel
// reports them (unix(7), SO_PEERCRED).
func AtSocket(c syscall.Conn) api.AuditWho {
	raw, err := c.SyscallConn()
	if err != nil {
		return api.AuditWho{Name: "unknown"}
	}
	who := api.AuditWho{Name: "unknown"}
	_ = raw.Control(func(fd uintptr) {
		cred, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
		if err != nil {
			return
		}
		who = api.AuditWho{UID: &cred.Uid, PID: cred.Pid, Name: "uid " + strconv.FormatUint(uint64(cred.Uid), 10)}
	})
	if who.UID != nil {
		if u, err := user.LookupId(strconv.FormatUint(uint64(*who.UID), 10)); err == nil {
			who.Name = u.Username
		}
	}
	return who
}
