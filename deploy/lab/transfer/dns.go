package transfer

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/net/dns/dnsmessage"
	"golang.org/x/sync/errgroup"

	"colod/deploy/lab"
)

// This file sends DNS queries through a lab's VM that is a router. The host inside, a machine
// without colod behind the VM's second network card, asks dnsmasq in the VM. The lab's client
// machine is the upstream server.

// AskForwarder sends queries from the host inside to the VM's DNS forwarder. Each asker sends so
// many, one after the other. Each query has a new name, so the forwarder must ask the client, which
// answers. It returns how many queries got no answer within answerLimit.
func AskForwarder(ctx context.Context, l *lab.Lab, askers, queries int) (unanswered int, err error) {
	var server net.PacketConn
	if err := l.In(lab.Client, func() (err error) {
		server, err = net.ListenPacket("udp", lab.ClientIPv4+":53")
		return err
	}); err != nil {
		return 0, fmt.Errorf("serve DNS on the client: %w", err)
	}
	defer server.Close()
	go answerQueries(server)
	var missed atomic.Int64
	group, ctx := errgroup.WithContext(ctx)
	for range askers {
		group.Go(func() error { return askNames(ctx, l, queries, &missed) })
	}
	err = group.Wait()
	return int(missed.Load()), err
}

func askNames(ctx context.Context, l *lab.Lab, queries int, missed *atomic.Int64) error {
	var c net.Conn
	if err := l.In(lab.Inside, func() (err error) {
		c, err = net.Dial("udp", lab.CardIPv4(1)+":53")
		return err
	}); err != nil {
		return fmt.Errorf("ask the VM's DNS forwarder: %w", err)
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	for i := range queries {
		if err := askName(c, uint16(i)); errors.Is(err, os.ErrDeadlineExceeded) {
			missed.Add(1)
		} else if err != nil {
			return fmt.Errorf("ask the VM's DNS forwarder, query %d: %w", i+1, err)
		}
	}
	return nil
}

// answerLimit is that of the C library's resolver (resolv.conf(5)).
const answerLimit = 5 * time.Second

var answeredAddress = [4]byte{192, 0, 2, 53}

func askName(c net.Conn, id uint16) error {
	name := dnsmessage.MustNewName(rand.Text() + ".example.com.")
	m := dnsmessage.Message{
		ID: id, RecursionDesired: true,
		Questions: []dnsmessage.Question{{Name: name, Type: dnsmessage.TypeA, Class: dnsmessage.ClassINET}},
	}
	query, err := m.Pack()
	if err != nil {
		return err
	}
	c.SetDeadline(time.Now().Add(answerLimit))
	if _, err := c.Write(query); err != nil {
		return err
	}
	// The late answers to earlier queries are skipped.
	for buf := make([]byte, 1500); !m.Response || m.ID != id; {
		n, err := c.Read(buf)
		if err != nil {
			return err
		}
		if err := m.Unpack(buf[:n]); err != nil {
			return err
		}
	}
	if len(m.Answers) == 1 {
		if a, ok := m.Answers[0].Body.(*dnsmessage.AResource); ok && a.A == answeredAddress {
			return nil
		}
	}
	return fmt.Errorf("wrong answer: %s", m.GoString())
}

// answerQueries runs until the socket is closed.
func answerQueries(server net.PacketConn) {
	for buf := make([]byte, 1500); ; {
		n, from, err := server.ReadFrom(buf)
		if err != nil {
			return
		}
		var m dnsmessage.Message
		if m.Unpack(buf[:n]) != nil || len(m.Questions) != 1 {
			continue
		}
		m.Response, m.RecursionAvailable = true, true
		m.Answers = []dnsmessage.Resource{{
			Header: dnsmessage.ResourceHeader{Name: m.Questions[0].Name, Class: dnsmessage.ClassINET},
			Body:   &dnsmessage.AResource{A: answeredAddress},
		}}
		if answer, err := m.Pack(); err == nil {
			_, _ = server.WriteTo(answer, from) // the asker reports a missing answer
		}
	}
}
