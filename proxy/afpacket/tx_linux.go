package afpacket

import (
	"golang.org/x/sys/unix"
)

// TX is a socket that sends frames out of one device, and receives nothing. It belongs to one
// goroutine.
type TX struct {
	fd      int                     // the socket; -1 after Close
	device  string                  // the device's name, for errors
	refused [MaxBatch]int           // indexes of the frames that the last Send could not send
	nref    int                     // the number of valid entries in refused
	msgs    [MaxBatch]mmsghdr       // the argument of sendmmsg; msgs[i] points to iovs[i]
	iovs    [MaxBatch][2]unix.Iovec // the parts of each frame that are not empty
}

// OpenTX opens a sending socket on a device. Its frames pass the device's tc egress filters, and
// receiving sockets on the device see them as outgoing.
func OpenTX(ifname string) (*TX, error) {
	fail := func(err error) (*TX, error) {
		return nil, &Error{Op: "open sending socket on", Device: ifname, Err: err}
	}
	fd, err := openPacketSocket()
	if err != nil {
		return fail(err)
	}
	t := &TX{fd: fd, device: ifname}
	if err = setBuf(fd, unix.SO_SNDBUFFORCE, unix.SO_SNDBUF, 0); err != nil {
		unix.Close(fd)
		return fail(err)
	}
	for i := range t.msgs {
		t.msgs[i].hdr.Iov = &t.iovs[i][0]
	}
	if err = bindTo(fd, ifname, 0); err != nil {
		unix.Close(fd)
		return fail(err)
	}
	return t, nil
}

// FD returns the socket, for poll(2). It is writable when there is room for a frame.
func (t *TX) FD() int { return t.fd }

// Close closes the socket. Frames that were sent still leave.
func (t *TX) Close() error {
	if t.fd < 0 {
		return nil
	}
	err := unix.Close(t.fd)
	t.fd = -1
	return err
}

// Send sends the frames in order, without waiting. It returns how many, from the front, were sent
// or individually refused by the kernel (see Refused). Pass the rest again once FD is writable. A
// full socket is not an error.
//
// An error is of type *Error, and concerns the socket rather than a frame: ErrDown or ErrGone.
// After ErrDown, the caller may pass the rest again when the device is up.
func (t *TX) Send(msgs []Msg) (int, error) {
	t.nref = 0
	done := 0
	for done < len(msgs) {
		n := min(len(msgs)-done, MaxBatch)
		for i, m := range msgs[done : done+n] {
			t.setMessage(i, m)
		}
		off := 0
		for off < n {
			sent, e := sendmmsg(t.fd, t.msgs[off:n])
			switch e {
			case 0:
				off += sent
				continue
			case unix.EINTR:
				continue
			case unix.EAGAIN:
				return done + off, nil
			case unix.ENETDOWN, unix.ENXIO, unix.ENODEV, unix.EBADF, unix.ENOTSOCK:
				return done + off, newDeviceError("send to", t.device, t.fd, e)
			}
			if t.nref < len(t.refused) {
				t.refused[t.nref] = done + off
				t.nref++
			}
			off++
		}
		done += n
	}
	return done, nil
}

// setMessage points message i of the batch to the bytes of m.
func (t *TX) setMessage(i int, m Msg) {
	v := &t.iovs[i]
	k := 0
	if len(m.A) > 0 {
		v[k].Base = &m.A[0]
		v[k].SetLen(len(m.A))
		k++
	}
	if len(m.B) > 0 {
		v[k].Base = &m.B[0]
		v[k].SetLen(len(m.B))
		k++
	}
	t.msgs[i].hdr.SetIovlen(k)
}

// Refused returns the indexes of the frames that the kernel refused in the last Send, at most
// MaxBatch of them. The slice is valid until the next Send.
func (t *TX) Refused() []int { return t.refused[:t.nref] }
