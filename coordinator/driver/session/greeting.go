package session

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"time"
)

// This file has the first message on a new connection between two hosts, which says to which VM and
// session the connection belongs. A session is the time in which one primary and one secondary
// belong together. A connection's class is its purpose: state carries the VM's memory, and disk its
// writes. The token proves that the sender knows the session's secret (streams.go).

// maxGreeting is the greatest length of a greeting.
//
// A connection of class state or disk begins with a greeting, inside TLS where that is used: the
// lengths of the VM's name and of the session's name (one byte each), both names, and the token.
// The answer is one byte of length and the text of a refusal. Length 0 accepts the connection.
const maxGreeting = 2 + 64 + 64 + sha256.Size

// Greeting is what a connection of class state or disk begins with.
type Greeting struct {
	VM      string
	session string
	token   [sha256.Size]byte
}

func (g *Greeting) write(w io.Writer) error {
	if len(g.VM) == 0 || len(g.VM) > 64 || len(g.session) == 0 || len(g.session) > 64 {
		return errors.New("name of VM or session is too long")
	}
	b := make([]byte, 0, maxGreeting)
	b = append(b, byte(len(g.VM)), byte(len(g.session)))
	b = append(b, g.VM...)
	b = append(b, g.session...)
	b = append(b, g.token[:]...)
	_, err := w.Write(b)
	return err
}

// ReadGreeting reads the greeting of an accepted connection.
func ReadGreeting(r io.Reader) (*Greeting, error) {
	var n [2]byte
	if _, err := io.ReadFull(r, n[:]); err != nil {
		return nil, fmt.Errorf("read greeting: %w", err)
	}
	if n[0] == 0 || n[0] > 64 || n[1] == 0 || n[1] > 64 {
		return nil, fmt.Errorf("greeting with names of %d and %d bytes, 1 to 64 allowed", n[0], n[1])
	}
	b := make([]byte, int(n[0])+int(n[1])+sha256.Size)
	if _, err := io.ReadFull(r, b); err != nil {
		return nil, fmt.Errorf("read greeting: %w", err)
	}
	g := &Greeting{VM: string(b[:n[0]]), session: string(b[n[0] : int(n[0])+int(n[1])])}
	copy(g.token[:], b[len(b)-sha256.Size:])
	return g, nil
}

// Refuse answers a greeting with the reason why the connection is refused, and returns that reason.
func Refuse(conn io.Writer, reason error) error {
	_ = writeAnswer(conn, reason) // the connection ends anyway
	return reason
}

// writeAnswer answers a greeting. A nil refusal accepts the connection.
func writeAnswer(w io.Writer, refusal error) error {
	b := []byte{0}
	if refusal != nil {
		s := refusal.Error()
		if len(s) > 255 {
			s = s[:255]
		}
		b = append([]byte{byte(len(s))}, s...)
	}
	_, err := w.Write(b)
	return err
}

func readAnswer(r io.Reader) error {
	var n [1]byte
	if _, err := io.ReadFull(r, n[:]); err != nil {
		return fmt.Errorf("read answer: %w", err)
	}
	if n[0] == 0 {
		return nil
	}
	text := make([]byte, n[0])
	if _, err := io.ReadFull(r, text); err != nil {
		return fmt.Errorf("read answer: %w", err)
	}
	return fmt.Errorf("the other host refused: %s", text)
}

// greet sends the greeting on a new connection, and waits until the other host accepts it.
func greet(conn net.Conn, g *Greeting, limit time.Duration) error {
	if err := conn.SetDeadline(time.Now().Add(limit)); err != nil {
		return err
	}
	if err := g.write(conn); err != nil {
		return fmt.Errorf("greet: %w", err)
	}
	if err := readAnswer(conn); err != nil {
		return err
	}
	return conn.SetDeadline(time.Time{})
}
