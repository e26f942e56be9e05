package netconn

import (
	"crypto/tls"
	"encoding/binary"
	"net"
	"sync"
)

// records is a TCP connection below TLS that moves many of TLS's records with one system call.
// crypto/tls alone writes each record separately, and returns one record per Read.
//
// One goroutine may write while another one reads.
type records struct {
	*net.TCPConn

	mu   sync.Mutex // TLS writes alerts when it reads, too
	hold bool
	out  []byte

	in   []byte // read and not yet taken: in[from:]
	from int
	left int // of the record that is being taken, bytes
}

const (
	gatherMax    = 256 << 10 // bytes that wait for one write, or are read at once
	recordSize   = 16 << 10  // the most data in a record
	recordHeader = 5         // type, version, length: RFC 8446, 5.1
)

// Gather prepares a TCP connection for [Batch]: make the TLS connection over its result. Any other
// kind of connection is returned as it is.
func Gather(c net.Conn) net.Conn {
	if t, ok := c.(*net.TCPConn); ok {
		return &records{TCPConn: t}
	}
	return c
}

// Batch returns a connection that sends all of TLS's records of one Write together, and gives one
// Read all records that have arrived. It delays nothing. c is a TLS connection over [Gather] whose
// handshake is done; any other kind of connection is returned as it is.
func Batch(c net.Conn) net.Conn {
	if t, ok := c.(*tls.Conn); ok {
		if r, ok := t.NetConn().(*records); ok {
			return batchedConn{t, r}
		}
	}
	return c
}

type batchedConn struct {
	*tls.Conn
	below *records
}

func (c batchedConn) Write(b []byte) (int, error) {
	c.below.beginBatch()
	n, err := c.Conn.Write(b)
	if failed := c.below.endBatch(); failed != nil && err == nil {
		return 0, failed // it is not known how much was sent
	}
	return n, err
}

func (c batchedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	for err == nil && len(b)-n >= recordSize && c.below.hasWholeRecord() {
		var more int
		more, err = c.Conn.Read(b[n:]) // does not wait, because the record is here
		n += more
	}
	return n, err
}

// NetConn is the connection below.
func (r *records) NetConn() net.Conn { return r.TCPConn }

// beginBatch lets what is written wait for endBatch.
func (r *records) beginBatch() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.hold = true
}

// endBatch sends what waits. An error is that of the connection; TLS does not learn of it.
func (r *records) endBatch() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.hold = false
	return r.flush()
}

func (r *records) flush() error {
	if len(r.out) == 0 {
		return nil
	}
	_, err := r.TCPConn.Write(r.out)
	r.out = r.out[:0]
	return err
}

// Write sends b, or keeps it for endBatch.
func (r *records) Write(b []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.hold {
		return r.TCPConn.Write(b)
	}
	if len(r.out)+len(b) > gatherMax {
		if err := r.flush(); err != nil {
			return 0, err
		}
	}
	r.out = append(r.out, b...)
	return len(b), nil
}

// Read gives what the connection has, never more than the rest of one record.
func (r *records) Read(b []byte) (int, error) {
	if r.from == len(r.in) {
		if err := r.fill(); err != nil {
			return 0, err
		}
	}
	for r.left == 0 {
		n, ok := r.next()
		if ok {
			r.left = n
			break
		}
		if err := r.fill(); err != nil {
			return 0, err
		}
	}
	n := copy(b[:min(len(b), r.left)], r.in[r.from:])
	r.from += n
	r.left -= n
	return n, nil
}

// next is the length of the record that begins at from, its header included, if that is here.
func (r *records) next() (int, bool) {
	if len(r.in)-r.from < recordHeader {
		return 0, false
	}
	return recordHeader + int(binary.BigEndian.Uint16(r.in[r.from+3:])), true
}

// fill reads what there is behind what is kept.
func (r *records) fill() error {
	if r.in == nil {
		r.in = make([]byte, 0, gatherMax+1<<16) // room for a record of any length behind a part of one
	}
	rest := copy(r.in[:cap(r.in)], r.in[r.from:])
	r.in, r.from = r.in[:rest], 0
	n, err := r.TCPConn.Read(r.in[rest:min(cap(r.in), rest+gatherMax)])
	r.in = r.in[:rest+n]
	if n > 0 {
		return nil
	}
	return err
}

// hasWholeRecord reports whether a whole record is here that can be taken without waiting.
func (r *records) hasWholeRecord() bool {
	if r.left != 0 {
		return false
	}
	n, ok := r.next()
	return ok && len(r.in)-r.from >= n
}
