package relay

import (
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"colod/internal/checkpoint/differ"
	"colod/internal/test/must"
)

// TestDeprecatedCoded: Coded recognizes the format and leaves the stream unread.
func TestDeprecatedCoded(t *testing.T) {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must.OK(t, err)
	defer listener.Close()
	for stream, want := range map[string]bool{string(differ.Magic): true, "QEVM": false, "": false} {
		sender, err := net.Dial("tcp", listener.Addr().String())
		must.OK(t, err)
		_, err = io.WriteString(sender, stream)
		must.OK(t, errors.Join(err, sender.Close()))
		conn, err := listener.AcceptTCP()
		must.OK(t, err)
		coded, err := Coded(conn, time.Minute)
		rest, _ := io.ReadAll(conn)
		conn.Close()
		if coded != want || string(rest) != stream || (err != nil) != (stream == "") {
			t.Errorf("%q: Coded returns %t, %v, and leaves %q", stream, coded, err, rest)
		}
	}
}
