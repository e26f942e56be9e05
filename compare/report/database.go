package report

import (
	"bytes"
	"encoding/binary"
	"regexp"
	"strings"
	"sync"
)

// This file names the cause of a divergence in the protocols of PostgreSQL, MySQL and Redis. The
// functions named in... are finders (classify.go): each looks at the Evidence, both copies' bytes
// around the first difference at e.At, and returns a cause and whether it applies.

// inLogin finds the random challenge with which a connection to a database begins.
func inLogin(e *Evidence) (Cause, bool) {
	switch e.Flow.Service {
	case "postgresql":
		at, _, ok := postgresMessage(e)
		// Authentication, key for cancelling, password.
		return cause(KindLogin, "PostgreSQL", true), ok && at < e.At && strings.IndexByte("RKp", e.Primary[at]) >= 0
	case "mysql":
		return inMySQLGreeting(e)
	}
	return Cause{}, false
}

// inDatabase: the protocols of databases have lengths between their values.
func inDatabase(e *Evidence) (Cause, bool) {
	switch e.Flow.Service {
	case "postgresql":
		return inPostgres(e)
	case "mysql":
		return e.classifyValue(), !e.Flow.Outgoing
	case "redis":
		return inRedis(e)
	}
	return Cause{}, false
}

// inPostgres: a message is its type, its length without the type, and its content (PostgreSQL,
// 55.2, 55.7).
func inPostgres(e *Evidence) (Cause, bool) {
	b := e.Primary
	at, end, ok := postgresMessage(e)
	if !ok {
		return Cause{}, false
	}
	switch {
	case e.At == at: // another message, such as an error for a conflict
		return cause(KindOrder, "", false), true
	case e.At < at+5:
		return cause(KindLength, "", false), true
	case b[at] != 'D':
		return e.within(at+5, end).plain()
	}
	for col := at + 7; col+4 <= min(end, len(b)); { // behind the number of columns
		n := max(int(int32(binary.BigEndian.Uint32(b[col:]))),
			// NULL
			0)
		if e.At < col+4 {
			return cause(KindLength, "", false), true
		}
		if e.At < col+4+n {
			return e.within(col+4, col+4+n).classifyValue(), true
		}
		col += 4 + n
	}
	return Cause{}, false
}

// postgresMessage finds the message that has the difference: one behind another one, or at the
// begin of a frame.
func postgresMessage(e *Evidence) (at, end int, ok bool) {
	const types = "RSKZTDCENAGHWIVtns123pQPBXdcf"
	b := e.Primary
	for s := 0; s <= e.At; s++ {
		for m, first := s, true; m+5 <= len(b) && strings.IndexByte(types, b[m]) >= 0; first = false {
			n := int(binary.BigEndian.Uint32(b[m+1:]))
			if n < 4 || n > 1<<24 {
				break
			}
			if e.At < m+1+n {
				if !first || s == 0 {
					return m, m + 1 + n, true
				}
				break
			}
			m += 1 + n
		}
	}
	return 0, 0, false
}

// begins says whether the connection begins at s.
func (e *Evidence) begins(s int) bool { return e.Absolute && uint64(e.At-s) == e.Stream }

// within is the evidence without what does not belong to the value in [from, to).
func (e *Evidence) within(from, to int) *Evidence {
	part := *e
	part.Primary, part.Secondary = e.Primary[from:min(to, len(e.Primary))], e.Secondary[from:min(to, len(e.Secondary))]
	part.At -= from
	return &part
}

// plain names the cause of a difference in a value.
func (e *Evidence) plain() (Cause, bool) {
	for _, find := range []finder{inJSON, inClock, inToken, inNumber} {
		if c, ok := find(e); ok {
			return c, true
		}
	}
	return cause(KindPlainData, "", false), true
}

var uuidForm = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`) })

// classifyValue guesses why a database has answered with another value. Unless it is one that a
// database makes itself, clients have written it, and the copies ran reads and writes in another
// order.
func (e *Evidence) classifyValue() Cause {
	for _, find := range []finder{inClock, inCiphertext} {
		if c, ok := find(e); ok {
			return c
		}
	}
	if _, ok := timeAt(uuidForm(), e.Primary, e.At); ok {
		return cause(KindSession, "", false)
	}
	if c, ok := inNumber(e); ok && c.Field == NeighbouringNumbers {
		return c
	}
	return cause(KindOrder, "", false)
}

// inMySQLGreeting: the server's greeting has a packet header of four bytes, the number 10 and a
// random challenge (MySQL, "Protocol::HandshakeV10").
func inMySQLGreeting(e *Evidence) (Cause, bool) {
	s := e.At - int(min(e.Stream, 1<<16))
	if e.Flow.Outgoing || s < 0 || !e.begins(s) || s+5 > len(e.Primary) || e.Primary[s+4] != 10 {
		return Cause{}, false
	}
	length := int(e.Primary[s]) | int(e.Primary[s+1])<<8 | int(e.Primary[s+2])<<16
	return cause(KindLogin, "MySQL", true), e.At < s+4+length
}

// inRedisInfo finds the answer to INFO: one text of lines name:value, in sections that begin with
// "# ".
func inRedisInfo(e *Evidence) (Cause, bool) {
	b := e.Primary
	line := bytes.LastIndexByte(b[:e.At], '\n') + 1
	if _, next, _ := bytes.Cut(b[line:], []byte("\r\n")); b[line] == '$' { // the length of the whole text
		return cause(KindStatistics, "", false), bytes.HasPrefix(next, []byte("# "))
	}
	name, value, ok := bytes.Cut(b[line:e.At], []byte(":"))
	if !ok || !simpleName(string(name)) || bytes.HasPrefix(value, []byte(" ")) || !bytes.HasSuffix(b[:line], []byte("\r\n")) {
		return Cause{}, false
	}
	above := b[bytes.LastIndexByte(b[:line-1], '\n')+1 : line]
	inSection := bytes.HasPrefix(above, []byte("# ")) || bytes.IndexByte(above, ':') > 0
	return cause(KindStatistics, "", false), inSection && (e.Flow.Service == "redis" || bytes.IndexByte(name, '_') > 0 && !bytes.Contains(above, []byte(": ")))
}

// inRedis: the length of a text and the number of texts are lines of their own (RESP).
func inRedis(e *Evidence) (Cause, bool) {
	line := strings.LastIndexByte(string(e.Primary[:e.At]), '\n') + 1
	if c := e.Primary[line]; e.At == line || c != '$' && c != '*' || !digit(e.Primary[e.At]) {
		return Cause{}, false
	}
	return cause(KindLength, "", false), true
}
