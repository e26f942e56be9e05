package setup

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"time"
)

// This file is the side of a machine that joins the site. It connects to the first host, on which
// colod setup waits, and proves the code that a person has typed (code.go). In return it gets a
// grant: its certificates and the common settings (grant.go). serve.go has the other side.

// ErrRefused is all that the first host lets somebody know who has no valid code.
var ErrRefused = errors.New("the first host has refused the code: it is mistyped, used or expired; colod setup there shows a new one")

// Towards is this host's address on the way to the first host. Nothing is sent for that.
func Towards(c Code) string {
	conn, err := net.Dial("udp", c.Address)
	if err != nil {
		return ""
	}
	defer conn.Close()
	if a, ok := conn.LocalAddr().(*net.UDPAddr); ok {
		return a.IP.String()
	}
	return ""
}

// Dial connects with the first host.
func Dial(ctx context.Context, c Code) (net.Conn, error) {
	d := net.Dialer{Timeout: 10 * time.Second}
	conn, err := d.DialContext(ctx, "tcp", c.Address)
	if err != nil && ctx.Err() == nil {
		err = fmt.Errorf("connect with the first host: %w; colod setup must still run there, and its firewall must let this TCP port pass", err)
	}
	return conn, err
}

// Join gets a grant on conn, which leads to the first host, and has apply carry it out. Waits
// reports what the first host waits for.
func Join(ctx context.Context, conn net.Conn, c Code, r Request, waits func(what string), apply func(*Grant) error) error {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	err := join(ctx, conn, c, r, waits, apply)
	if err != nil && ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}

func join(ctx context.Context, raw net.Conn, c Code, r Request, waits func(string), apply func(*Grant) error) error {
	raw.SetDeadline(time.Now().Add(patience))
	conn := tls.Client(raw, &tls.Config{
		MinVersion:         tls.VersionTLS13,
		InsecureSkipVerify: true, // the code names the one certificate that is right
		VerifyConnection: func(s tls.ConnectionState) error {
			if !c.pinned(s.PeerCertificates[0].Raw) {
				return errPin
			}
			return nil
		},
	})
	if err := conn.HandshakeContext(ctx); errors.Is(err, errPin) {
		return err
	} else if err != nil {
		return fmt.Errorf("connect with the first host: %w", err)
	}
	bound, err := binding(conn)
	if err != nil {
		return err
	}
	if _, err := conn.Write(c.proof(bound)); err != nil {
		return fmt.Errorf("connect with the first host: %w", err)
	}
	l := newLine(conn)
	if err := l.send(r); err != nil {
		return ErrRefused
	}
	known := false
	for {
		var m message
		switch err := l.receive(patience, &m); {
		case err != nil && !known && !errors.Is(err, os.ErrDeadlineExceeded):
			return ErrRefused
		case err != nil:
			return fmt.Errorf("the connection to the first host broke: %w; type the command again", err)
		case m.Error != "":
			return errors.New(m.Error)
		case m.Grant != nil:
			err := apply(m.Grant)
			report := message{Port: m.Grant.Port}
			if err != nil {
				report.Error = err.Error()
			}
			if told := l.send(report); err == nil && told != nil {
				return fmt.Errorf("all is set up here, but the first host does not know it: %w", told)
			}
			return err
		}
		known = true
		if m.Wait != "" {
			waits(m.Wait)
		}
	}
}

var errPin = errors.New("the host at this address is not the one that has shown the code: the code is mistyped, or of an earlier colod setup")
