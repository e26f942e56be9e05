package agenttest

import (
	"encoding/json"
	"errors"
	"sync"
	"time"
)

// Windows is a fake VM whose agent answers as QEMU's does in Windows: it starts none of Linux's
// programs, sets the clock at once, and its file systems stay frozen for ten seconds at most
// (qga/commands-win32.c, qga/vss-win32/requester.cpp).
type Windows struct {
	Off func() // called when the VM is to shut down

	mu     sync.Mutex
	behind time.Duration
	frozen bool
	lapsed bool
}

// Lag sets how far the clock is behind the host's, and returns how far it was.
func (w *Windows) Lag(behind time.Duration) (was time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	was, w.behind = w.behind, behind
	return was
}

// Lapse is what Windows does after ten seconds with frozen file systems: it lets its programs write
// again.
func (w *Windows) Lapse() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lapsed = true
}

// Answer is the VM's [Agent].
func (w *Windows) Answer(name string, args json.RawMessage) (any, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch name {
	case "guest-ping":
		return nil, nil
	case "guest-fsfreeze-status":
		return map[bool]string{false: "thawed", true: "frozen"}[w.frozen], nil
	case "guest-fsfreeze-thaw":
		was, lapsed := w.frozen, w.lapsed
		w.frozen, w.lapsed = false, false
		switch {
		case lapsed:
			return nil, errors.New("couldn't hold writes: fsfreeze is limited up to 10 seconds: ")
		case was:
			return 2, nil
		}
		return 0, nil
	}
	if w.frozen {
		return nil, said("Command " + name + " has been disabled: the agent is in frozen state")
	}
	switch name {
	case "guest-get-osinfo":
		return json.RawMessage(`{"name": "Microsoft Windows", "kernel-release": "20348", "version": "Microsoft Windows Server 2022",
			"pretty-name": "Windows Server 2022 Standard", "version-id": "2022", "variant": "server", "variant-id": "server",
			"machine": "x86_64", "kernel-version": "10.0", "id": "mswindows"}`), nil
	case "guest-get-time":
		return time.Now().Add(-w.behind).UnixNano(), nil
	case "guest-set-time":
		var a struct{ Time int64 }
		err := json.Unmarshal(args, &a)
		w.behind = time.Since(time.Unix(0, a.Time).Truncate(time.Millisecond))
		return nil, err
	case "guest-exec":
		return nil, said("Guest agent command failed, error was 'Failed to execute child process (No such file or directory)'")
	case "guest-fsfreeze-freeze":
		w.frozen = true
		return 2, nil
	case "guest-shutdown":
		if w.Off != nil {
			w.Off()
		}
		return Silent{}, nil
	}
	return nil, said("The command " + name + " has not been found")
}

// said is an error in the agent's own words.
type said string

func (s said) Error() string { return string(s) }
