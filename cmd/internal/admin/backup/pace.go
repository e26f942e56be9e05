package backup

import (
	"io"
	"sync"
	"sync/atomic"
	"time"
)

// This file limits how fast a backup reads the VM's disks, and counts the bytes that it has read.

// pace keeps all that is read below a rate, in bytes per second; 0 is without limit.
type pace struct {
	rate int64
	read atomic.Int64 // bytes until now
	mu   sync.Mutex
	next time.Time // when the next byte may come
}

// wait returns how long to wait after n bytes.
func (p *pace) wait(now time.Time, n int) time.Duration {
	if p.rate <= 0 {
		return 0
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.next.Before(now) {
		p.next = now // a pause is not made up for
	}
	p.next = p.next.Add(time.Duration(float64(n) / float64(p.rate) * float64(time.Second)))
	return p.next.Sub(now)
}

type paced struct {
	io.Reader
	p *pace
}

func (r paced) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	r.p.read.Add(int64(n))
	time.Sleep(r.p.wait(time.Now(), n))
	return n, err
}
