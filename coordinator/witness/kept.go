package witness

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"colod/internal/util/atomicfile"
	"colod/internal/util/lazyre"
)

// Kept is the path of the file in which a host stores the identity of its witness. Two hosts that
// ask two different witnesses could both become primary. So a host keeps using the witness that it
// has used before, also after a restart. An empty Kept stores nothing.
type Kept string

var identityForm = lazyre.New(`^[A-Za-z0-9][A-Za-z0-9-]{0,127}$`)

// Read returns the identity, "" if none was kept yet.
func (k Kept) Read() (string, error) {
	if k == "" {
		return "", nil
	}
	b, err := os.ReadFile(string(k))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("read which witness this host uses: %w", err)
	}
	id := strings.TrimSpace(string(b))
	if id != "" && !identityForm().MatchString(id) {
		return "", fmt.Errorf("%s does not hold the identity of a witness: remove it after you made sure that this host's configuration names the same witness as the other hosts'", k)
	}
	return id, nil
}

// Write keeps the identity.
func (k Kept) Write(id string) error {
	if k == "" {
		return nil
	}
	if err := atomicfile.Replace(string(k), []byte(id+"\n")); err != nil {
		return fmt.Errorf("record which witness this host uses: %w", err)
	}
	return nil
}

// Cure returns the instructions with which an operator moves the hosts to another witness.
func (k Kept) Cure() string {
	if k == "" {
		return "if it was replaced on purpose, restart colod on all hosts"
	}
	return fmt.Sprintf("if it was replaced, emptied or restored on purpose, make sure that each VM runs on one host only, stop colod on all hosts, remove %s on each, and start colod again", k)
}
