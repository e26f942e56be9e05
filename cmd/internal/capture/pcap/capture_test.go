package pcap

import (
	"bytes"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/gopacket"
	"github.com/google/gopacket/layers"
	"github.com/google/gopacket/pcapgo"

	"colod/cmd/internal/capture"
	"colod/compare"
	"colod/compare/report"
	"colod/internal/frame"
	"colod/internal/sys/osthread"
	"colod/internal/test/must"
)

// dialog is one connection of a test: what the client and the server send in turns, the client
// first. The zero dialog is a pause of two seconds.
type dialog struct {
	from  string // the client
	port  uint16
	parts []string
	end   end
}

// tape writes the dialogs with server as a capture.
func tape(t testing.TB, server string, isn uint32, all ...dialog) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "tape.pcap")
	var b bytes.Buffer
	w := pcapgo.NewWriter(&b)
	must.OK(t, w.WriteFileHeader(65536, layers.LinkTypeEthernet))
	at := time.Unix(1_700_000_000, 0)
	write := func(buf []byte) {
		at = at.Add(time.Millisecond)
		buf = buf[frame.VnetLen:]
		must.OK(t, w.WritePacket(gopacket.CaptureInfo{Timestamp: at, CaptureLength: len(buf), Length: len(buf)}, buf))
	}
	for i, d := range all {
		if d.port == 0 {
			at = at.Add(2 * time.Second)
			continue
		}
		m := maker{vm: netip.AddrPortFrom(netip.MustParseAddr(server), d.port), peer: netip.MustParseAddrPort(d.from), out: gopacket.NewSerializeBuffer()}
		base := int(isn) + 1_000_000*i // both directions begin there
		write(m.segment(false, base, 0, frame.SYN, nil))
		write(m.segment(true, base, base, frame.SYN|frame.ACK, nil))
		pos := [2]int{base, base}
		for i, part := range d.parts {
			who := i % 2
			for p := []byte(part); len(p) > 0; {
				n := min(len(p), 1000)
				write(m.segment(who == 1, pos[who], pos[1-who], frame.ACK, p[:n]))
				p, pos[who] = p[n:], pos[who]+n
			}
		}
		if d.end != endOpen {
			flags := uint8(frame.FIN | frame.ACK)
			if d.end == endRST {
				flags = frame.RST | frame.ACK
			}
			write(m.segment(true, pos[1], pos[0], flags, nil))
			write(m.segment(false, pos[0], pos[1]+1, frame.FIN|frame.ACK, nil))
		}
	}
	must.OK(t, os.WriteFile(path, b.Bytes(), 0o600))
	return path
}

func discard(*report.Report) {}

// comparison is a result with its reports.
type comparison struct {
	*capture.Result
	Reports []*report.Report
}

func compared(t *testing.T, a, b string, rules ...compare.Tolerance) (r comparison) {
	t.Helper()
	fa, err := Read(a, silent)
	must.OK(t, err)
	defer fa.Close()
	fb, err := Read(b, silent)
	must.OK(t, err)
	defer fb.Close()
	r.Result, err = Compare(fa, fb, capture.Options{Tolerances: rules}, silent, func(d *report.Report) { r.Reports = append(r.Reports, d) })
	must.OK(t, err)
	return r
}

func http(headers, body string) string {
	return fmt.Sprintf("HTTP/1.1 200 OK\r\n%sContent-Length: %d\r\n\r\n%s", headers, len(body), body)
}

func TestCompare(t *testing.T) {
	const get = "GET / HTTP/1.1\r\nHost: web1\r\n\r\n"
	big := strings.Repeat("0123456789abcdef", 20_000)
	huge := strings.Repeat(big, 25)
	same := http("Server: x\r\n", "hello")
	again := []dialog{{"10.0.0.9:4000", 80, []string{get, same}, endRST}, {"10.0.0.9:4000", 80, []string{get, same, get, same}, endOpen}, {"10.0.0.9:4000", 80, []string{get, same}, endFIN}}
	last := dialog{"10.0.0.9:4999", 80, []string{get, same}, endFIN}
	for _, c := range []struct {
		name string
		a, b []dialog
		want string
	}{
		{"equal, other clients and sequence numbers", []dialog{{"10.0.0.9:4000", 80, []string{get, same, get, same}, endFIN}},
			[]dialog{{"10.9.9.9:5123", 80, []string{get, same, get, same}, endFIN}}, "1 compared, 1 equal"},
		{"long answers", []dialog{{"10.0.0.9:4000", 80, []string{get, http("", big)}, endFIN}}, []dialog{{"10.0.0.9:4000", 80, []string{get, http("", big)}, endFIN}},
			"1 compared, 1 equal"},
		{"an answer longer than what the nodes keep for a client", []dialog{{"10.0.0.9:4000", 80, []string{get, http("", huge)}, endFIN}},
			[]dialog{{"10.0.0.9:4000", 80, []string{get, http("", huge)}, endFIN}}, "1 compared, 1 equal"},
		{"a cookie in each answer", []dialog{{"10.0.0.9:4000", 80, []string{get, http("Set-Cookie: a=11111111\r\n", "x"), get, http("Set-Cookie: a=33333333\r\n", "x"), get, same}, endFIN}},
			[]dialog{{"10.0.0.9:4000", 80, []string{get, http("Set-Cookie: a=22222222\r\n", "x"), get, http("Set-Cookie: a=44444444\r\n", "x"), get, same}, endFIN}},
			"1 compared, 0 equal, [payload 31 packets 4 4], [payload 94 packets 6 6]"},
		{"answers of other lengths", []dialog{{"10.0.0.9:4000", 80, []string{get, http("", "short"), get, same}, endFIN}},
			[]dialog{{"10.0.0.9:4000", 80, []string{get, http("", "a long one"), get, same}, endFIN}}, "1 compared, 0 equal, [payload 33 packets 4 4]"},
		{"one port again and again", again, again, "3 compared, 3 equal"},
		{"in another order", []dialog{{"10.0.0.9:4000", 80, []string{"a", "1"}, endFIN}, {"10.0.0.9:4001", 80, []string{"b", "2"}, endFIN}},
			[]dialog{{"10.0.0.9:4000", 80, []string{"b", "2"}, endFIN}, {"10.0.0.9:4001", 80, []string{"a", "1"}, endFIN}}, "2 compared, 2 equal"},
		{"other requests", []dialog{{"10.0.0.9:4000", 80, []string{"a", "1", "b", "2"}, endFIN}}, []dialog{{"10.0.0.9:4000", 80, []string{"a", "1", "c", "3"}, endFIN}},
			"1 compared, 1 equal, 1 other requests"},
		{"no answer", []dialog{{"10.0.0.9:4000", 80, []string{"a", "1"}, endOpen}, {}, last}, []dialog{{"10.0.0.9:4000", 80, []string{"a"}, endOpen}, {}, last},
			"2 compared, 1 equal, [silence-secondary 0 packets 4 0]"},
		{"another answer, then none", []dialog{{"10.0.0.9:4000", 80, []string{"a", "1", "b", "2"}, endOpen}, {}, last},
			[]dialog{{"10.0.0.9:4000", 80, []string{"a", "3", "b"}, endOpen}, {}, last}, "2 compared, 1 equal, [payload 0 packets 4 4], [silence-secondary 0 packets 6 4]"},
		{"one capture ended first", []dialog{{"10.0.0.9:4000", 80, []string{"a", big}, endFIN}}, []dialog{{"10.0.0.9:4000", 80, []string{"a", big[:5000]}, endOpen}},
			"1 compared, 1 equal, 1 unfinished"},
		{"one capture ended between two requests", []dialog{{"10.0.0.9:4000", 80, []string{"a", "1", "b", "2"}, endFIN}}, []dialog{{"10.0.0.9:4000", 80, []string{"a", "1"}, endOpen}},
			"1 compared, 1 equal, 1 unfinished"},
		{"different, and one capture ended first", []dialog{{"10.0.0.9:4000", 80, []string{"a", "1" + big}, endFIN}},
			[]dialog{{"10.0.0.9:4000", 80, []string{"a", "2" + big[:5000]}, endOpen}}, "1 compared, 0 equal, [payload 0 packets 4 4]"},
		{"another port", []dialog{{"10.0.0.9:4000", 80, []string{"a", "1"}, endFIN}, {"10.0.0.9:4001", 81, []string{"a", "1"}, endFIN}},
			[]dialog{{"10.0.0.9:4000", 80, []string{"a", "1"}, endFIN}, {"10.0.0.9:4001", 82, []string{"a", "1"}, endFIN}}, "1 compared, 1 equal, 2 without"},
		{"closed and reset", []dialog{{"10.0.0.9:4000", 80, []string{"a", "1"}, endFIN}}, []dialog{{"10.0.0.9:4000", 80, []string{"a", "1"}, endRST}},
			"1 compared, 0 equal, [flags 0 packets 4 4]"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := compared(t, tape(t, "10.0.0.1", 7, c.a...), tape(t, "10.0.0.2", 70_000, c.b...))
			got := fmt.Sprintf("%d compared, %d equal", r.Connections, r.Equal)
			for i, d := range r.Reports {
				got += fmt.Sprintf(", [%s %d packets %d %d]", d.Reason, d.Position.Stream, r.Packets[i][0], r.Packets[i][1])
			}
			if r.Asked > 0 {
				got += fmt.Sprintf(", %d other requests", r.Asked)
			}
			if r.Unfinished > 0 {
				got += fmt.Sprintf(", %d unfinished", r.Unfinished)
			}
			if r.Without > 0 {
				got += fmt.Sprintf(", %d without", r.Without)
			}
			if got != c.want {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
		})
	}
}

// TestSequenceWraps: sequence numbers begin anywhere, also shortly before they start again from 0.
func TestSequenceWraps(t *testing.T) {
	d := dialog{"10.0.0.9:4000", 80, []string{"GET /", strings.Repeat("0123456789", 1000), "GET /", "x"}, endFIN}
	for before := uint32(0); before < 12_000; before += 500 {
		if r := compared(t, tape(t, "10.0.0.1", 7, d), tape(t, "10.0.0.1", -before, d)); r.Equal != 1 || r.Bytes != 10_001 {
			t.Errorf("%d bytes before the end of the numbers: %d equal, %d bytes, %+v", before, r.Equal, r.Bytes, r.ByCause)
		}
	}
}

// TestRequestsOfOtherNames: two machines with names of their own get other requests, of whose
// answers nothing can be said.
func TestRequestsOfOtherNames(t *testing.T) {
	get := func(host string) []dialog {
		return []dialog{{"10.0.0.9:4000", 80, []string{"GET / HTTP/1.1\r\nHost: " + host + "\r\nAccept: */*\r\n\r\n", "x"}, endFIN}}
	}
	if r := compared(t, tape(t, "10.0.0.1", 7, get("web1")...), tape(t, "10.0.0.2", 7, get("web2")...)); r.Bytes != 0 || r.Asked != 1 ||
		!slices.Equal(r.Requests, []string{"Host: web1", "Host: web2"}) {
		t.Errorf("%+v", r)
	}
	hello := []dialog{{"10.0.0.9:4000", 443, []string{"\x16\x03\x01\x00\xf0", "x"}, endFIN}}
	other := []dialog{{"10.0.0.9:4000", 443, []string{"\x16\x03\x01\x00\xf1", "x"}, endFIN}}
	if r := compared(t, tape(t, "10.0.0.1", 7, hello...), tape(t, "10.0.0.2", 7, other...)); r.Bytes != 0 || r.Asked != 1 || r.Requests != nil {
		t.Errorf("bytes that are no text: %+v", r)
	}
}

// TestIncomparable: what a user did wrong is said.
func TestIncomparable(t *testing.T) {
	whole := tape(t, "10.0.0.1", 7, dialog{"10.0.0.9:4000", 80, []string{"a", "b"}, endFIN})
	for name, c := range map[string]struct {
		change func(all []packet) []packet
		want   string
	}{
		"cut": {func(all []packet) []packet {
			all[2].data, all[2].lacking = all[2].data[:54], len(all[2].data)-54
			return all
		}, "1 of 6 packets"},
		"late": {func(all []packet) []packet { return all[2:] }, "began before its capture"},
	} {
		path := filepath.Join(t.TempDir(), name)
		write(t, path, uint32(layers.LinkTypeEthernet), c.change(packets(t, whole)))
		a, err := Read(path, silent)
		must.OK(t, err)
		if _, err := Compare(a, a, capture.Options{}, silent, discard); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestCutConnectionIsNotEqual: another connection that is whole does not make the result a success.
func TestCutConnectionIsNotEqual(t *testing.T) {
	all := packets(t, tape(t, "10.0.0.1", 7, dialog{"10.0.0.9:4000", 80, []string{"a", "b"}, endFIN}, dialog{"10.0.0.9:4001", 80, []string{"c", "d"}, endFIN}))
	all[2].data, all[2].lacking = all[2].data[:54], len(all[2].data)-54
	path := filepath.Join(t.TempDir(), "cut")
	write(t, path, uint32(layers.LinkTypeEthernet), all)
	a, err := Read(path, silent)
	must.OK(t, err)
	if _, err := Compare(a, a, capture.Options{}, silent, discard); err == nil || !strings.Contains(err.Error(), "only 1 connections") {
		t.Error(err)
	}
}

// TestManyConnections: the time grows with the connections of a port, not with their square.
func TestManyConnections(t *testing.T) {
	f := &File{}
	for i := range 300_000 {
		f.Conns = append(f.Conns, &Conn{Whole: true, Client: netip.AddrPortFrom(netip.MustParseAddr("10.0.0.9"), uint16(i)), Server: netip.MustParseAddrPort("10.0.0.1:80")})
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	began := osthread.Time()
	twins, a, b := match(f, f, netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.1"))
	if took := osthread.Time() - began; len(twins) != len(f.Conns) || a != 0 || b != 0 || took > 20*time.Second {
		t.Errorf("%d counterparts, %d and %d without, in %v", len(twins), a, b, took)
	}
}

func TestTolerances(t *testing.T) {
	a := tape(t, "10.0.0.1", 7, dialog{"10.0.0.9:4000", 80, []string{"GET / HTTP/1.1\r\n\r\n", http("Date: Mon, 01 Jan 2026 00:00:00 GMT\r\n", "x")}, endFIN})
	b := tape(t, "10.0.0.1", 7, dialog{"10.0.0.9:4000", 80, []string{"GET / HTTP/1.1\r\n\r\n", http("Date: Mon, 01 Jan 2026 00:00:09 GMT\r\n", "x")}, endFIN})
	if r := compared(t, a, b); r.Divergences != 1 || r.Reports[0].Cause.Field != "Date" {
		t.Errorf("without a tolerance: %+v", r)
	}
	if r := compared(t, a, b, compare.Tolerance{Name: "date", Kind: frame.KindTCP, Port: 80, Header: "Date"}); r.Divergences != 0 || r.Tolerated != 1 {
		t.Errorf("with a tolerance: %d divergences, %d tolerated", r.Divergences, r.Tolerated)
	}
}

func TestReadRefuses(t *testing.T) {
	good, err := os.ReadFile(tape(t, "10.0.0.1", 7, dialog{"10.0.0.9:4000", 80, []string{"a", "b"}, endFIN}))
	must.OK(t, err)
	for name, data := range map[string][]byte{"empty": nil, "text": []byte("a page of text, and no capture"), "half a header": good[:20]} {
		path := filepath.Join(t.TempDir(), "x")
		must.OK(t, os.WriteFile(path, data, 0o600))
		if _, err := Read(path, silent); err == nil || !strings.Contains(err.Error(), ErrFormat.Error()) {
			t.Errorf("%s: %v", name, err)
		}
	}
	// A length that is no packet's costs no memory.
	ng := "\x0a\x0d\x0d\x0a\x1c\x00\x00\x00\x4d\x3c\x2b\x1a\x01\x00\x00\x00\xff\xff\xff\xff\xff\xff\xff\xff\x1c\x00\x00\x00"
	card := "\x01\x00\x00\x00\x14\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x14\x00\x00\x00"
	for name, data := range map[string]string{
		"pcap":            "\xd4\xc3\xb2\xa1\x02\x00\x04\x00" + strings.Repeat("\x70", 32),
		"pcapng's block":  ng + card + "\x06\x00\x00\x00\x20\x00\x00\x70" + strings.Repeat("\x00", 24),
		"pcapng's packet": ng + card + "\x06\x00\x00\x00\x20\x00\x00\x00" + strings.Repeat("\x00", 12) + strings.Repeat("\x00\x00\x00\x70", 3),
		"simple packet":   ng + card + "\x03\x00\x00\x00\x10\x00\x00\x00\x00\x00\x00\x70\x10\x00\x00\x00",
		"resolution":      ng + "\x01\x00\x00\x00\x1c\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x09\x00\x01\x00\xc0\x00\x00\x00\x1c\x00\x00\x00",
	} {
		path := filepath.Join(t.TempDir(), "long")
		must.OK(t, os.WriteFile(path, []byte(data), 0o600))
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		f, err := Read(path, silent)
		runtime.ReadMemStats(&after)
		if n := after.TotalAlloc - before.TotalAlloc; err == nil || n > 64<<20 {
			t.Errorf("%s: %+v, %v, with %d MiB of memory", name, f, err, n>>20)
		}
	}
	// tcpdump that was killed leaves half a packet.
	path := filepath.Join(t.TempDir(), "cut")
	must.OK(t, os.WriteFile(path, good[:len(good)-5], 0o600))
	if f, err := Read(path, silent); err != nil || len(f.Conns) != 1 {
		t.Errorf("a torn end: %+v, %v", f, err)
	}
}

func FuzzRead(f *testing.F) {
	good, err := os.ReadFile(tape(f, "10.0.0.1", 7, dialog{"10.0.0.9:4000", 80, []string{"a", "b"}, endFIN}))
	must.OK(f, err)
	f.Add(good)
	f.Add([]byte("\x0a\x0d\x0d\x0a\x1c\x00\x00\x00\x4d\x3c\x2b\x1a\x01\x00\x00\x00\xff\xff\xff\xff\xff\xff\xff\xff\x1c\x00\x00\x00"))
	f.Fuzz(func(_ *testing.T, data []byte) {
		x, err := read(&shown{in: bytes.NewReader(data), show: silent}, false)
		if err != nil {
			return
		}
		_, _ = Compare(x, x, capture.Options{}, silent, discard)
	})
}
