package web

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"sync"
	"time"

	"colod/internal/util/atomicfile"
	"colod/internal/util/bounded"

	"github.com/rs/zerolog"
)

// A session is a browser that has signed in with a token, and has a cookie for that (guard.go). The
// sessions are stored, so that an open page works again when its host is back from a loss of power.
// The file has only hashes, with which nobody can sign in. Each line after the header has the hash
// of a cookie, the hash of its token, and the session's end.

const sessionsHeader = "colod-sessions-1\n"

// saveLimit is how long a browser waits for the file. People must be able to sign in on a host
// whose disk hangs.
const saveLimit = 2 * time.Second

// sessionFile is where a guard stores its sessions.
type sessionFile struct {
	path    string // empty if they are not stored
	log     zerolog.Logger
	writing sync.Mutex
}

// loadSessions reads the sessions of an earlier server, and has later ones stored at the same path.
// It must be called before the guard serves.
func (g *Remote) loadSessions(path string, log zerolog.Logger) {
	g.stored.path, g.stored.log = path, log
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	if err == nil {
		var all map[[sha256.Size]byte]session
		if all, err = parseSessions(string(text)); err == nil {
			g.sessions = all
			return
		}
	}
	log.Warn().Err(err).Str("file", path).Msg("the stored sessions cannot be read, so browsers must sign in again")
}

func parseSessions(text string) (map[[sha256.Size]byte]session, error) {
	text, isKnown := strings.CutPrefix(text, sessionsHeader)
	if !isKnown {
		return nil, errors.New("the file has an unknown format")
	}
	all := map[[sha256.Size]byte]session{}
	for line := range strings.Lines(text) {
		var cookie, token []byte
		var until int64
		if _, err := fmt.Sscanf(line, "%x %x %d\n", &cookie, &token, &until); err != nil || len(cookie) != sha256.Size || len(token) != sha256.Size {
			return nil, errors.New("a line is damaged")
		}
		all[[sha256.Size]byte(cookie)] = session{token: [sha256.Size]byte(token), until: time.Unix(until, 0)}
	}
	return all, nil
}

func (g *Remote) formatSessions() []byte {
	now := g.now()
	g.mu.Lock()
	defer g.mu.Unlock()
	text := []byte(sessionsHeader)
	for cookie, s := range g.sessions {
		if now.Before(s.until) {
			text = fmt.Appendf(text, "%x %x %d\n", cookie, s.token, s.until.Unix())
		}
	}
	return text
}

// saveSessions stores the present sessions. If that fails, as on a full disk, it removes the file,
// which may still have a session that has been ended.
func (g *Remote) saveSessions() {
	f := &g.stored
	if f.path == "" {
		return
	}
	err := bounded.Limit(saveLimit, func() error {
		f.writing.Lock()
		defer f.writing.Unlock()
		err := atomicfile.Replace(f.path, g.formatSessions())
		if err != nil {
			err = errors.Join(err, os.Remove(f.path))
		}
		return err
	})
	if err != nil {
		f.log.Warn().Err(err).Msg("the sessions cannot be stored, so browsers may have to sign in again after a restart")
	}
}
