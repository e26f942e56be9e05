package netfilter

import (
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// Watch calls changed after devices, bridge ports, qdiscs or filters of the calling thread's
// network namespace have changed, until stop is called. The caller must find out itself what has
// changed, because the kernel may drop notices, and then one call stands for all of them.
func Watch(changed func()) (stop func(), err error) {
	s, err := nl.Subscribe(unix.NETLINK_ROUTE, unix.RTNLGRP_LINK, unix.RTNLGRP_TC)
	if err != nil {
		return nil, fmt.Errorf("watch the host's network devices: %w", err)
	}
	var ended atomic.Bool
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			_, _, _ = s.Receive() // an error says that notices were lost
			if ended.Load() {
				return
			}
			changed()
		}
	}()
	return sync.OnceFunc(func() { ended.Store(true); s.Close(); <-done }), nil
}
