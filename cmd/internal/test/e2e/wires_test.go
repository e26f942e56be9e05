package e2e

import (
	"io"
	"net"
	"os"
	"testing"
	"time"

	"colod/deploy/lab"
	"colod/internal/test/must"
)

// TestDelayedWire: the wire between the hosts takes at least its round trip, and works after the
// delay is removed.
func TestDelayedWire(t *testing.T) {
	beside(t)
	l := up(t, "delayed", lab.Options{Bare: true})
	var ln net.Listener
	must.OK(t, l.In(lab.HostB, func() (err error) {
		ln, err = net.Listen("tcp", lab.HostBIPv4+":7420")
		return err
	}))
	defer ln.Close()
	connect := func() time.Duration {
		began := time.Now()
		must.OK(t, l.In(lab.HostA, func() error {
			c, err := net.DialTimeout("tcp", ln.Addr().String(), time.Minute)
			if err != nil {
				return err
			}
			return c.Close()
		}))
		return time.Since(began)
	}
	wire, err := l.DelayWire(t.Context())
	must.OK(t, err)
	connect() // the hosts learn each other's MAC address
	const trip = 200 * time.Millisecond
	wire.SetRoundTrip(trip)
	if took := connect(); took < trip {
		t.Errorf("a handshake took %s, want at least %s", took, trip)
	}
	must.OK(t, wire.Close())
	connect()
}

// TestWires cuts and mends the wires of a lab's hosts: a cut is silent, and an
// open connection goes on where it was once the wire is mended.
func TestWires(t *testing.T) {
	beside(t)
	l := up(t, "wires", lab.Options{Bare: true})
	var ln net.Listener
	if err := l.In(lab.HostB, func() (err error) {
		ln, err = net.Listen("tcp", lab.HostBIPv4+":7420")
		return err
	}); err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	var c net.Conn
	if err := l.In(lab.HostA, func() (err error) {
		c, err = net.Dial("tcp", ln.Addr().String())
		return err
	}); err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	s, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()

	// passes sends a byte, and reports whether any arrives in time. It reads all that are on their
	// way, so that none of them counts for the next call.
	unread := 0
	passes := func(limit time.Duration) bool {
		t.Helper()
		if _, err := c.Write([]byte{1}); err != nil {
			t.Fatalf("the wire is not silent: %v", err)
		}
		unread++
		s.SetReadDeadline(time.Now().Add(limit))
		n, err := io.ReadFull(s, make([]byte, unread))
		unread -= n
		if err != nil && !os.IsTimeout(err) {
			t.Fatalf("the wire is not silent: %v", err)
		}
		return n > 0
	}
	if !passes(time.Minute) {
		t.Fatal("nothing passes at first")
	}
	for _, host := range []string{"", lab.HostA, lab.HostB} {
		fault(t, l, lab.Partition, host)
		if passes(500 * time.Millisecond) {
			t.Errorf("partition of %q: a byte passed", host)
		}
		for _, n := range lab.Hosts {
			if err := l.Rejoin(t.Context(), n); err != nil {
				t.Fatal(err)
			}
		}
		if !passes(time.Minute) {
			t.Errorf("partition of %q: nothing passes after mending", host)
		}
	}
}
