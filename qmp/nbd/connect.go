package nbd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"
)

// This file connects to QEMU's NBD server without making QEMU hang. In each checkpoint, and in each
// change of its block graph, QEMU drains its disks: it waits for all disk requests to end. Since
// 8.2 it also accepts NBD clients during such a drain, but does not tell them to rest
// (nbd_drained_begin in nbd/server.c; seen with 10.0 and 11.1). It then waits for as long as that
// client is connected, and the VM and the monitor hang.
//
// So a new connection counts only when QEMU's monitor has answered after the handshake. If that
// takes long, the connection is closed, which ends such a drain, and made again.

// firstPatience is how long the first connection may hold a drain up. It doubles with each attempt,
// because a busy QEMU is slow to answer anyway.
const firstPatience = 50 * time.Millisecond

// Ping returns when a server's main loop has run outside a drain.
type Ping func(context.Context) error

// pings has a *Ping for each guarded process ID. A connection finds its server here, so that no
// caller can forget the guard.
var pings sync.Map

// Guard protects the QEMU with this process ID from connections that are made during a drain, until
// stop is called.
func Guard(pid int, ping Ping) (stop func()) {
	pings.Store(pid, &ping)
	return func() { pings.CompareAndDelete(pid, &ping) }
}

func findPing(pid int) Ping {
	if ping, ok := pings.Load(pid); ok {
		return *ping.(*Ping)
	}
	return nil
}

// Connect returns a connection to the server on the unix socket sock, on which shake has made the
// handshake. For a guarded server, it may call shake again with another connection.
func Connect(ctx context.Context, sock string, shake func(conn net.Conn, isGuarded bool) error) (net.Conn, error) {
	for patience := firstPatience; ; patience *= 2 {
		conn, pid, err := beginHandshake(ctx, sock)
		if err != nil {
			return nil, err
		}
		ping := findPing(pid)
		stop := context.AfterFunc(ctx, func() { conn.Close() })
		if err = shake(conn, ping != nil); !stop() {
			err = errors.Join(ctx.Err(), err)
		}
		finishHandshake(conn)
		if err == nil && ping != nil {
			late := time.AfterFunc(patience, func() { conn.Close() })
			if err = ping(ctx); !late.Stop() {
				continue
			} else if err != nil {
				err = fmt.Errorf("ask whether QEMU runs: %w", err)
			}
		}
		if err != nil {
			conn.Close()
			return nil, err
		}
		return conn, nil
	}
}
