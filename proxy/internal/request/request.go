// Package request remembers what each client has asked for last, so that a divergence can name it.
// It knows HTTP/1, PostgreSQL, MySQL and Redis. A name has no parameter, header or value.
package request

import (
	"bytes"
	"encoding/binary"
	"strings"

	"colod/internal/frame"
	"colod/internal/util/lazyre"
)

const (
	slotBits = 10
	headSize = 128
)

// Memory has one slot for each hash of a connection. A connection that has lost its slot has no
// request.
type Memory struct {
	slots [1 << slotBits]slot
}

type slot struct {
	key  frame.FlowKey
	kind protocol
	size uint8
	head [headSize]byte
}

func (m *Memory) findSlot(peer *[16]byte, peerPort, port uint16) *slot {
	h := binary.LittleEndian.Uint64(peer[8:]) + uint64(peerPort)<<16 + uint64(port)
	return &m.slots[h*0x9e3779b97f4a7c15>>(64-slotBits)]
}

// Note takes a frame from a client. It runs on the data path, so it only copies.
func (m *Memory) Note(buf []byte, p *frame.Parsed) {
	if p.Kind != frame.KindTCP {
		return
	}
	data := buf[p.Payload:p.End]
	if kind := findProtocol(data); kind != none || p.Flags&frame.SYN != 0 {
		s := m.findSlot(&p.Src, p.SrcPort, p.DstPort)
		s.key, s.kind, s.size = p.Key(false), kind, uint8(copy(s.head[:], data))
	}
}

// Describe names the newest request of a connection, such as "GET /login", or returns "".
func (m *Memory) Describe(key *frame.FlowKey) string {
	if s := m.findSlot(&key.Peer, key.PeerPort, key.GuestPort); s.key == *key {
		return describe(s.kind, s.head[:s.size])
	}
	return ""
}

type protocol uint8

const (
	none protocol = iota
	http
	postgres
	mysql
	redis
)

// findProtocol recognizes the beginning of a request.
func findProtocol(b []byte) protocol {
	if len(b) < 6 {
		return none
	}
	switch string(b[:4]) {
	case "GET ", "POST", "PUT ", "HEAD", "DELE", "PATC", "OPTI", "PROP", "REPO", "MKCO", "MOVE", "COPY", "LOCK", "UNLO":
		return http
	}
	switch {
	case b[2]|b[3] == 0 && b[4] < 0x20 && int(b[0])|int(b[1])<<8 == len(b)-4: // a length, the first packet, and a command
		return mysql
	case b[1] == 0 && (b[0] == 'Q' || b[0] == 'P' || b[0] == 'B'): // a type and a length
		return postgres
	case b[0] == '*' && (b[2] == '\r' || b[3] == '\r' || b[4] == '\r'):
		return redis
	}
	return none
}

var (
	httpForm  = lazyre.New(`^([A-Z]{3,9}) (/[-\w./~%+@]*)?`)
	redisForm = lazyre.New(`^\*\d+\r\n\$\d+\r\n([A-Za-z]{3,16})\r\n`)
	// The table is looked for only up to the first quote, comment or operator, behind which values
	// stand.
	sqlForm = lazyre.New(`(?i)^[\s\x00\x01]*(?:(UPDATE)\s+"?([\w.]+)|(SELECT|INSERT|DELETE)\b(?:[\w\s,.*():]*?\b(FROM|INTO)\s+"?([a-z_][\w.]*))?|` +
		`(UPDATE|BEGIN|START|COMMIT|END|ROLLBACK|WITH|CALL|SHOW|SET|COPY|CREATE|ALTER|DROP)\b)`)
)

func describe(kind protocol, b []byte) string {
	switch kind {
	case http:
		if m := httpForm().FindSubmatch(b); m != nil {
			return strings.TrimSpace(string(m[1]) + " " + hideValues(string(m[2])))
		}
	case redis:
		if m := redisForm().FindSubmatch(b); m != nil {
			return strings.ToUpper(string(m[1]))
		}
	case postgres:
		switch _, named, _ := bytes.Cut(b[5:], []byte{0}); b[0] {
		case 'Q':
			return describeSQL(b[5:])
		case 'P':
			return describeSQL(named)
		}
		return "EXECUTE"
	case mysql:
		const query, prepare, execute = 0x03, 0x16, 0x17
		switch b[4] {
		case query, prepare:
			return describeSQL(b[5:])
		case execute:
			return "EXECUTE"
		}
	}
	return ""
}

func describeSQL(text []byte) string {
	m := sqlForm().FindStringSubmatch(string(text))
	if m == nil {
		return ""
	}
	return strings.Join(strings.Fields(strings.ToUpper(m[1]+m[3]+m[6]+" "+m[4])+" "+m[2]+m[5]), " ")
}

// hideValues replaces the parts of a path that look like a number, an address or a token.
func hideValues(path string) string {
	parts := strings.Split(path, "/")
	for i, part := range parts {
		isMixed := strings.ContainsAny(part, "0123456789") || strings.ToLower(part) != part
		if part != "" && strings.Trim(part, "0123456789") == "" || len(part) >= 8 && isMixed || len(part) > 24 || strings.ContainsAny(part, "%@") {
			parts[i] = "*"
		}
	}
	return strings.Join(parts, "/")
}
