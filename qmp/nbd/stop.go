package nbd

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"colod/internal/sys/netconn"
)

// QEMU's nbd-server-stop waits until all clients are gone, in a loop that does not serve handshakes
// (nbd_server_free in blockdev-nbd.c; seen with 7.2.22). So a client that is in its handshake
// freezes the VM for good, even if it disconnects afterwards. One that has disconnected before does
// no harm.

// handshakes are the NBD handshakes under way in this process.
var handshakes = struct {
	sync.Mutex
	servers  map[net.Conn]int // the process ID of each connection's server
	stopping []int            // the process IDs of the servers that are being stopped
}{servers: map[net.Conn]int{}}

// A server's process is known only after connecting. So a new connection waits while any server is
// being stopped, which takes milliseconds. mostStopWait keeps a QEMU that hangs from holding up
// other VMs.
const mostStopWait = time.Second

var errStopping = errors.New("the NBD server is being stopped")

// EndHandshakes closes the connections that are in their handshake with a process. It refuses new
// connections until stopped is called.
func EndHandshakes(pid int) (stopped func()) {
	h := &handshakes
	h.Lock()
	defer h.Unlock()
	h.stopping = append(h.stopping, pid)
	for conn, server := range h.servers {
		if server == pid {
			conn.Close()
		}
	}
	return func() {
		h.Lock()
		defer h.Unlock()
		i := slices.Index(h.stopping, pid)
		h.stopping = slices.Delete(h.stopping, i, i+1)
	}
}

// beginHandshake returns a connection that EndHandshakes may close, until finishHandshake is
// called.
func beginHandshake(ctx context.Context, sock string) (conn net.Conn, pid int, err error) {
	h := &handshakes
	h.Lock()
	defer h.Unlock()
	for began := time.Now(); len(h.stopping) > 0 && time.Since(began) < mostStopWait; h.Lock() {
		h.Unlock()
		time.Sleep(time.Millisecond)
	}
	if conn, err = (&net.Dialer{}).DialContext(ctx, "unix", sock); err != nil { // a dial does not wait for the server
		return nil, 0, err
	}
	pid, _ = netconn.FindPeerPID(conn) // with an error it is 0, which nobody guards
	if slices.Contains(h.stopping, pid) {
		conn.Close()
		return nil, 0, errStopping
	}
	h.servers[conn] = pid
	return conn, pid, nil
}

func finishHandshake(conn net.Conn) {
	handshakes.Lock()
	defer handshakes.Unlock()
	delete(handshakes.servers, conn)
}
