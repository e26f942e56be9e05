package request

import (
	"encoding/binary"
	"strings"
	"testing"

	"colod/internal/frame"
)

func makePostgres(kind byte, text string) string {
	return string(binary.BigEndian.AppendUint32([]byte{kind}, uint32(len(text)+5))) + text + "\x00"
}

var samples = map[string]string{
	"GET /login?password=hunter2 HTTP/1.1\r\nCookie: a=b\r\n":      "GET /login",
	"POST /shop;jsessionid=hunter2 HTTP/1.1\r\n":                   "POST /shop",
	"GET /reset/9f86d081884c/user/17/a@example.org HTTP/1.1\r\n":   "GET /reset/*/user/*/*",
	"GET http://me:hunter2@example.org/ HTTP/1.1\r\n":              "GET",
	"*2\r\n$4\r\nauth\r\n$7\r\nhunter2\r\n":                        "AUTH",
	makePostgres('Q', "select now(), a from users where b = 'x'"):  "SELECT FROM users",
	makePostgres('Q', "select 'a from hunter2'"):                   "SELECT",
	makePostgres('Q', "ALTER ROLE app PASSWORD 'hunter2'"):         "ALTER",
	makePostgres('P', "s1\x00UPDATE \"orders\" SET a = $1"):        "UPDATE orders",
	makePostgres('B', "\x00s1\x00hunter2"):                         "EXECUTE",
	makePostgres('p', "hunter2"):                                   "",
	"\x1b\x00\x00\x00\x03insert into log values (1)":               "INSERT INTO log",
	"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03 a hello of TLS.": "",
}

func makeSegment(port uint16, size int) *frame.Parsed {
	return &frame.Parsed{Kind: frame.KindTCP, Proto: frame.ProtoTCP, SrcPort: port, DstPort: 80, End: size}
}

func TestNamesHaveNoValues(t *testing.T) {
	for text, want := range samples {
		m, p := new(Memory), makeSegment(40000, len(text))
		if m.Note([]byte(text), p); m.Describe(new(p.Key(false))) != want {
			t.Errorf("%q is called %q, want %q", text, m.Describe(new(p.Key(false))), want)
		}
	}
}

func TestRequestBelongsToItsConnection(t *testing.T) {
	m, text := new(Memory), []byte("POST /a HTTP/1.1\r\n")
	p := makeSegment(1, len(text))
	if n := testing.AllocsPerRun(10, func() { m.Note(text, p) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
	m.Note([]byte("the request's body"), p)
	for port := range uint16(8 << slotBits) {
		if got := m.Describe(new(makeSegment(port, 0).Key(false))); (got == "POST /a") != (port == 1) {
			t.Errorf("port %d has %q", port, got)
		}
	}
	p.End, p.Flags = 0, frame.SYN
	if m.Note(nil, p); m.Describe(new(p.Key(false))) != "" {
		t.Error("a new connection has the request of the old one")
	}
}

func FuzzRequest(f *testing.F) {
	for text := range samples {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if got := describe(findProtocol(b), b[:min(len(b), headSize)]); strings.ContainsAny(got, "?=;'\"<\r\n\x00\x1b") {
			t.Errorf("%q", got)
		}
	})
}

func BenchmarkNote(b *testing.B) {
	for name, head := range map[string]string{"request": "GET / HTTP/1.1\r\n", "data": "some data"} {
		b.Run(name, func(b *testing.B) {
			m, buf, p := new(Memory), append([]byte(head), make([]byte, 200)...), makeSegment(0, 200)
			for b.Loop() {
				p.SrcPort++
				m.Note(buf, p)
			}
		})
	}
}
