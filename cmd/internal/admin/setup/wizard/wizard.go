// Package wizard leads an administrator through colod setup. It is apart from package setup so that
// colod-witness does not link it.
package wizard

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"colod/cmd/internal/admin/setup"
	"colod/coordinator/client"
	"colod/coordinator/config"
	"colod/internal/exitcode"
	"colod/internal/util/termsafe"
)

// Options are the user's choices. Most are flags of colod setup; the wizard asks for a missing
// name, address or bridge.
type Options struct {
	Daemon client.Socket

	Name, Address, Bridge string        // of this host
	CADir                 string        // directory of the authorities; empty for colod-ca in the home directory
	Port                  int           // on which the first host waits for the other machines
	Valid                 time.Duration // how long a code is valid
	AddHost               bool          // add a host although others are connected
	HostName              string        // with AddHost: the name that the new host gets; empty for its host name
	Share                 bool          // only copy the authorities to a connected host

	HostSSH, WitnessSSH string // machines to set up over ssh
	WitnessAddress      string // with RenewWitness: the one that it has now
	WitnessProgram      string // file of colod-witness to copy to WitnessSSH
	RenewWitness        bool   // only give the witness a new certificate, or replace it

	Etcd                      []string // endpoints of an existing etcd, in place of a witness
	EtcdCA, EtcdCert, EtcdKey string   // files for that etcd
}

// Wizard is one run of colod setup.
type Wizard struct {
	Options
	In          *bufio.Reader // answers
	Out         io.Writer     // questions and messages
	Interactive bool          // if false, each question takes its default
	PrintJSON   func(any)     // prints a result for programs; nil without --json

	printing       sync.Mutex        // guards Out
	witnessAddress string            // by which the hosts reach an existing witness
	joining        bool              // this is not the first host
	lost           map[string]string // addresses of the hosts that did not answer before this run
	configured     *config.Config    // of this host, if it had one before this run
}

var errNotRoot = errors.New("run colod setup as root")

// printf writes one line of text. It is safe for concurrent use.
func (w *Wizard) printf(format string, a ...any) {
	w.printing.Lock()
	defer w.printing.Unlock()
	fmt.Fprintln(w.Out, termsafe.Text(fmt.Sprintf(format, a...)))
}

// ask returns the answer to a question, or def if the answer is empty or nobody is asked.
func (w *Wizard) ask(ctx context.Context, question, def string) (string, error) {
	if !w.Interactive {
		return def, nil
	}
	fmt.Fprintf(w.Out, "%s [%s]: ", question, def)
	type answer struct {
		text string
		err  error
	}
	read := make(chan answer, 1)
	go func() {
		text, err := w.In.ReadString('\n')
		read <- answer{text, err}
	}()
	select {
	case <-ctx.Done():
		fmt.Fprintln(w.Out)
		return "", exitcode.ErrInterrupted
	case a := <-read:
		if a.err != nil && !errors.Is(a.err, io.EOF) {
			return "", fmt.Errorf("read the answer: %w", a.err)
		}
		if text := strings.TrimSpace(a.text); text != "" {
			return text, nil
		}
		return def, nil
	}
}

// fileExists reports whether there is a file at path.
func fileExists(path string) (bool, error) {
	_, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// findCADir returns the directory of the authorities.
func (w *Wizard) findCADir() (string, error) {
	if w.CADir != "" {
		return w.CADir, nil
	}
	return setup.FindCADir()
}

func (w *Wizard) listenAddress(address string) string {
	return net.JoinHostPort(address, strconv.Itoa(w.Port))
}
