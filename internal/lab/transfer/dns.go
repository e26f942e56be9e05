package transfer

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"colod/internal/lab"
)

// AskForwarder sends queries from the host inside to the VM's DNS forwarder, one after the other.
// Each has a new name, so the forwarder must ask the client, which answers. The line must lose nothing.
func AskForwarder(ctx context.Context, l *lab.Lab, queries int) error {
	var server net.PacketConn
	if err := l.In(lab.Client, func() (err error) {
		server, err = net.ListenPacket("udp", lab.ClientIPv4+":53")
		return err
	}); err != nil {
		return fmt.Errorf("serve DNS on the client: %w", err)
	}
	defer server.Close()
	go answerQueries(server)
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
		if err := askName(c, uint16(i)); err != nil {
			return fmt.Errorf("ask the VM's DNS forwarder, query %d: %w", i+1, err)
		}
	}
	return nil
}

var answeredAddress = [4]byte{192, 0, 2, 53}

func askName(c net.Conn, id uint16) error {
	name := dnsmessage.MustNewName(rand.Text() + ".example.com.")
	m := dnsmessage.Message{
		Header:    dnsmessage.Header{ID: id, RecursionDesired: true},
		Questions: []dnsmessage.Question{{Name: name, Type: dnsmessage.TypeA, Class: dnsmessage.ClassINET}},
	}
	query, err := m.Pack()
	if err != nil {
		return err
	}
	c.SetDeadline(time.Now().Add(patience))
	if _, err := c.Write(query); err != nil {
		return err
	}
	buf := make([]byte, 1500)
	n, err := c.Read(buf)
	if err != nil {
		return err
	}
	if err := m.Unpack(buf[:n]); err != nil {
		return err
	}
	if m.ID == id && len(m.Answers) == 1 {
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
