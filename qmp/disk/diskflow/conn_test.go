package diskflow

import (
	"crypto/tls"
	"io"
	"os"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"colod/internal/sys/netconn"
	"colod/internal/test/conntest"
	"colod/internal/test/must"
)

// countWriteCalls returns how often the calling thread has called write.
func countWriteCalls(t *testing.T) int {
	text, err := os.ReadFile("/proc/thread-self/io")
	must.OK(t, err)
	_, rest, _ := strings.Cut(string(text), "syscw:")
	n, err := strconv.Atoi(strings.Fields(rest)[0])
	must.OK(t, err)
	return n
}

// TestRecordsAreBatched sends bulk writes over TLS, which alone needs 64 system calls for a MiB.
func TestRecordsAreBatched(t *testing.T) {
	a, b := conntest.Loopback(t)
	config := conntest.TLS(t)
	client, server := tls.Client(netconn.Gather(a), config), tls.Server(netconn.Gather(b), config)
	received := make(chan int64, 1)
	go func() {
		n, _ := io.Copy(io.Discard, server)
		received <- n
	}()
	must.OK(t, client.Handshake())
	conn := new(Meter).WatchWrites(client)
	_, err := conn.Write(make([]byte, 4)) // the client's flags
	must.OK(t, err)

	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	const mibs, requestHead = 8, 28
	before := countWriteCalls(t)
	for i := range int64(mibs) {
		sendRequest(t, conn, write, i*mib, mib)
	}
	if calls := (countWriteCalls(t) - before) / mibs; calls > 32 {
		t.Errorf("%d calls of write for a MiB, want at most 32", calls)
	}
	must.OK(t, netconn.CloseWrite(conn))
	if got, want := <-received, int64(4+mibs*(requestHead+mib)); got != want {
		t.Errorf("%d bytes arrived, want %d", got, want)
	}
}
