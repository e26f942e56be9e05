// Package dialect lets a primary in QEMU 7.2 to 10.2 feed a secondary in QEMU 11, so that a running
// VM can move to the new version.
//
// The two differ only in how COLO begins (migration/migration.c and migration/colo.c). The older
// primary announces it with a command that QEMU 11 refuses. QEMU 11 wants the command that opens
// the return path in its place, and sends messages of that path which the older primary cannot
// read. Memory, devices and checkpoints have the format of an ordinary migration, which is stable.
//
// The translation never guesses: a stream that begins in any other way stays as it is.
package dialect

import (
	"bytes"
	"encoding/binary"
	"io"
	"slices"
	"sync/atomic"
)

// Since is the first major version of QEMU that needs the translation.
const Since = 11

// The parts of QEMU's migration stream: migration/savevm.c and migration/savevm.h.
const (
	fileHeader = "QEVM\x00\x00\x00\x03\x07" // with the kind of the configuration section
	// uuidPart begins the subsection that the capability validate-uuid adds. An adopted QEMU may
	// have it.
	uuidPart = "\x05\x12configuration/uuid\x00\x00\x00\x01"
	uuidSize = 16
	// enableCOLO is the kind of section and the command's number. Its length follows, and is 0.
	enableCOLO     = "\x08\x00\x08"
	openReturnPath = 1 // has no arguments either

	longestMachine = 255 // bytes of the name of a machine type
	longestHead    = len(fileHeader) + 4 + longestMachine + len(uuidPart) + uuidSize + len(enableCOLO)

	// firstReturnPath is the lowest header of a return path message: 16 bits of type, never 0, and
	// 16 bits of length. COLO's own messages are small numbers.
	firstReturnPath = 1 << 16
)

// Translator is for one stream into a secondary in QEMU 11. A nil Translator changes nothing.
type Translator struct {
	head    []byte // of the forward stream, until it is known how it begins
	done    bool
	changed atomic.Bool // the primary is an older QEMU; read by the back channel's goroutine
}

// Done reports whether the rest of the forward stream stays as it is.
func (t *Translator) Done() bool { return t == nil || t.done }

// Forward returns the next bytes of the forward stream as the secondary needs them. It keeps no
// byte back, and does not write to b.
func (t *Translator) Forward(b []byte) []byte {
	if t.Done() {
		return b
	}
	had := len(t.head)
	t.head = append(t.head, b[:min(len(b), longestHead-had)]...)
	at, known := findEnableCOLO(t.head)
	if !known {
		return b
	}
	t.done, t.head = true, nil
	if at < 0 {
		return b
	}
	t.changed.Store(true)
	b = slices.Clone(b)
	b[at-had] = openReturnPath
	return b
}

// findEnableCOLO returns the place of the last byte of the command's number, or -1 if the stream
// has no such command behind its configuration. known is false while head is too short to tell.
func findEnableCOLO(head []byte) (at int, known bool) {
	// match reports whether head has all of part at the place, and whether it still may.
	match := func(at int, part string) (has, may bool) {
		rest := head[min(at, len(head)):]
		has = bytes.HasPrefix(rest, []byte(part))
		return has, has || bytes.HasPrefix([]byte(part), rest)
	}
	if _, may := match(0, fileHeader); !may {
		return -1, true
	}
	if at = len(fileHeader) + 4; len(head) < at {
		return -1, false
	}
	length := binary.BigEndian.Uint32(head[at-4:])
	if length > longestMachine {
		return -1, true
	}
	at += int(length)
	if has, may := match(at, uuidPart); has {
		at += len(uuidPart) + uuidSize
	} else if may {
		return -1, false
	}
	has, may := match(at, enableCOLO)
	if !has {
		return -1, !may
	}
	return at + len(enableCOLO) - 1, true
}

// Back returns the secondary's back channel as the primary needs it.
func (t *Translator) Back(qemu io.Reader) io.Reader {
	if t == nil {
		return qemu
	}
	return &backReader{from: qemu, changed: &t.changed}
}

// backReader leaves the messages of the return path out, if the primary has not opened that path.
// QEMU sends nothing before it has read the command, so that is known by the first byte.
type backReader struct {
	from    io.Reader
	changed *atomic.Bool

	word    [4]byte // of a message whose kind is not known yet
	have    int
	skip    int          // bytes of a return path message that are still to come
	pending bytes.Buffer // COLO's messages that the caller has not read yet
	err     error        // the error of from, returned after the pending messages
}

func (r *backReader) Read(p []byte) (int, error) {
	for r.pending.Len() == 0 && r.err == nil && len(p) > 0 {
		n, err := r.from.Read(p)
		if !r.changed.Load() {
			return n, err
		}
		r.keepMessages(p[:n])
		r.err = err
	}
	if r.pending.Len() == 0 {
		return 0, r.err
	}
	return r.pending.Read(p)
}

func (r *backReader) keepMessages(b []byte) {
	for _, c := range b {
		if r.skip > 0 {
			r.skip--
			continue
		}
		r.word[r.have] = c
		if r.have = (r.have + 1) % len(r.word); r.have > 0 {
			continue
		}
		if header := binary.BigEndian.Uint32(r.word[:]); header >= firstReturnPath {
			r.skip = int(header & 0xffff)
		} else {
			r.pending.Write(r.word[:])
		}
	}
}
