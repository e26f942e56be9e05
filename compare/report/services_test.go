package report

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/internal/frame"
	"colod/internal/test/must"
)

type serviceCase struct {
	name               string
	flow               Flow
	primary, secondary string
	kind               string
	sure               bool
}

// pack writes values one behind the other.
func pack(order binary.ByteOrder, values ...any) string {
	var b []byte
	for _, v := range values {
		switch x := v.(type) {
		case string:
			b = append(b, x...)
		case int:
			v = uint32(x)
			b, _ = binary.Append(b, order, v) // fails only for values without a fixed size
		default:
			b, _ = binary.Append(b, order, v)
		}
	}
	return string(b)
}

func big(values ...any) string    { return pack(binary.BigEndian, values...) }
func little(values ...any) string { return pack(binary.LittleEndian, values...) }

// noise is n random bytes, the same for the same seed.
func noise(seed, n int) string {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8)}).Read(b) // never fails
	return string(b)
}

func udpFlow(port uint16) Flow {
	return Flow{Kind: "udp", GuestPort: port, PeerPort: 40000, Service: service("udp", port)}
}

// mqttMessage is a PUBLISH of QoS 1 (MQTT 3.1.1 section 3.3).
func mqttMessage(topic string, id uint16, payload string) string {
	body := big(uint16(len(topic)), topic, id, payload)
	return big(uint8(0x32), uint8(len(body)), body)
}

// smbResponse is a message with its length in front (MS-SMB2 2.1, 2.2.1.2).
func smbResponse(command uint16, status, flags int, id uint64, signature, body string) string {
	m := little("\xfeSMB", uint16(64), uint16(1), status, command, uint16(1), flags, 0, id, 0, 7, uint64(0x9c3a11f2), signature, body)
	return big(len(m), m)
}

func fileTime(t time.Time) uint64 { return uint64(t.UnixNano()/100) + 116_444_736_000_000_000 }

// rpcReply is an accepted reply without authentication, in one fragment (RFC 5531).
func rpcReply(xid int, result string) string {
	return big(uint32(1<<31|(24+len(result))), xid, 1, 0, 0, 0, 0, result)
}

// tlsSealed is a record of TLS 1.3 with AES-GCM (RFC 8446 section 5.2).
func tlsSealed(t testing.TB, key int, inner byte, content string) string {
	block, err := aes.NewCipher([]byte(noise(key, 16)))
	must.OK(t, err)
	gcm, err := cipher.NewGCM(block)
	must.OK(t, err)
	header := big("\x17\x03\x03", uint16(len(content)+1+gcm.Overhead()))
	return header + string(gcm.Seal(nil, make([]byte, 12), append([]byte(content), inner), []byte(header)))
}

func serviceCases(t testing.TB) []serviceCase {
	early := day.Add(123_456_700)
	late := early.Add(4 * time.Millisecond)
	unsigned := strings.Repeat("\x00", 16)
	closed := func(at time.Time) string { // 2.2.16
		return little(uint16(60), uint16(1), 0, fileTime(day), fileTime(day), fileTime(at), fileTime(at), uint64(65536), uint64(65536), 0x20)
	}
	basicInfo := func(at time.Time) string { // 2.2.38
		return little(uint16(9), uint16(72), 40, fileTime(day), fileTime(day), fileTime(at), fileTime(at), 0x20, 0)
	}
	written := little(uint16(17), uint16(0), 65536, 0, 0) // 2.2.22
	nfsTime := func(at time.Time) string { return big(int(at.Unix()), at.Nanosecond()) }
	write3 := func(at time.Time) string { // RFC 1813 section 3.3.7
		return rpcReply(7, big(0, 0, 1, 1, 0o644, 1, 1000, 1000, uint64(4096), uint64(4096), 0, 0, uint64(0x801), uint64(131),
			nfsTime(day), nfsTime(at), nfsTime(at), 4096, 2, "verifier"))
	}
	change4 := func(at time.Time) string { // GETATTR of the change attribute and the size (RFC 7530 section 16.7)
		return rpcReply(7, big(0, 0, 1, 9, 0, 1, 0x18, 16, uint64(at.Unix())<<30+uint64(at.Nanosecond()), uint64(4096)))
	}
	page := func(pad int, second, body string) string {
		return tlsSealed(t, 1, 23, "HTTP/1.1 200 OK\r\nServer: "+strings.Repeat("n", pad)+"\r\nDate: Sat, 21 Nov 2026 15:09:"+second+" GMT\r\nContent-Type: text/html\r\n\r\n"+body)
	}
	ticket := func(ageAdd, sealed int) string { // RFC 8446 section 4.6.1
		return tlsSealed(t, 1, 22, big("\x04\x00\x00\xe5", 7200, noise(ageAdd, 4), "\x08", uint64(0), uint16(208), noise(9, 16), noise(sealed, 192), uint16(0)))
	}
	ticket12 := func(seed int) string { // RFC 5077 section 3.3
		return big("\x16\x03\x03", uint16(186), "\x04\x00\x00\xb6", 7200, uint16(176), noise(9, 16), noise(seed, 160))
	}
	signature := func(seed int) string { return tlsSealed(t, 1, 22, "\x0f\x00\x01\x04\x08\x04\x01\x00"+noise(seed, 256)) }
	tunnel := func(digit string) string {
		return little(4, 0x1badcafe, uint64(17), noise(1, 3), " ", digit, " ", noise(2, 106))
	}
	info := func(uptime string) string {
		text := "# Server\r\nredis_version:7.0.15\r\nredis_mode:standalone\r\nuptime_in_seconds:" + uptime + "\r\nhz:10\r\n"
		return fmt.Sprintf("$%d\r\n%s\r\n", len(text), text)
	}
	row := func(value string) string { return little(uint16(len(value)+1), "\x00\x04", uint8(len(value)), value) }
	sip := func(tag string) string {
		return "SIP/2.0 200 OK\r\nCSeq: 1 INVITE\r\nTo: <sip:a@192.0.2.10>;tag=" + tag + "\r\n\r\n"
	}
	a, b := mqttMessage("plant/a", 1, "30"), "\x62\x02\x00\x07" // PUBREL
	stamped := func(now string) string { return mqttMessage("plant/a", 1, now) }
	long := big("\x30\xc2\x02", uint16(3), "a/b", strings.Repeat(" ", 300)) // PUBLISH of 322 bytes, without its last 17
	return []serviceCase{
		{"MQTT, swapped", tcpFlow(1883), a + mqttMessage("plant/a", 2, "31"), mqttMessage("plant/a", 1, "31") + mqttMessage("plant/a", 2, "30"), KindOrder, true},
		{"MQTT, PUBLISH and PUBREL", tcpFlow(1883), b + a + b, b + b + a, KindOrder, true},
		{"MQTT, the twin is out of sight", tcpFlow(1883), a, mqttMessage("plant/a", 1, "31"), KindOrder, false},
		{"MQTT, a segment ends in the topic", tcpFlow(1883), a[:8], b + b, KindOrder, false},
		{"MQTT, a segment ends behind the type", tcpFlow(1883), a + b, a + a[:4], KindOrder, false},
		{"MQTT, times in messages before a cut one", tcpFlow(1883), stamped("1798348196.494426") + a[:8],
			stamped("1798348196.426597") + b + b, KindOrder, false},
		{"MQTT, the header is out of sight", tcpFlow(1883), long + "1798348196.494426", long + "1798348196.426597", KindOrder, false},
		{"MQTT, the broker's figures before a cut message", tcpFlow(1883), mqttMessage("$SYS/broker/uptime", 1, "30") + a[:8],
			mqttMessage("$SYS/broker/uptime", 1, "31") + a[:8], KindStatistics, false},
		{"MQTT, the guest's own values", outgoing("tcp", 1883), a, mqttMessage("plant/a", 1, "31"), KindCounter, false},
		{"MQTT, the broker's figures", tcpFlow(1883), mqttMessage("$SYS/broker/uptime", 1, "30"), mqttMessage("$SYS/broker/uptime", 1, "31"), KindStatistics, false},
		{"lines, swapped", tcpFlow(7), "ok\nvalue 30\nvalue 31\nend\n", "ok\nvalue 31\nvalue 30\nend\n", KindOrder, false},
		{"long messages, swapped", tcpFlow(7), noise(1, 200) + noise(2, 200), noise(2, 200) + noise(1, 200), KindOrder, false},
		{"digits, swapped", tcpFlow(7), "count 12\n", "count 21\n", KindCounter, false},
		{"DNS, responses to two queries", udpFlow(53), "\x12\x34\x81\x80\x00\x01", "\x77\x01\x81\x80\x00\x01", KindOrder, false},
		{"MariaDB, another row", tcpFlow(3306), row("a68487932199-96439406143"), row("a13241531885-45658403807"), KindOrder, false},
		{"MariaDB, UUID()", tcpFlow(3306), row("6ccd780c-baba-1026-9564-5b8c656024db"), row("6ccd91f3-baba-1026-9564-5b8c656024db"), KindSession, false},

		{"SMB, CLOSE", tcpFlow(445), smbResponse(6, 0, 1, 9, unsigned, closed(early)), smbResponse(6, 0, 1, 9, unsigned, closed(late)), KindFileTime, true},
		{"SMB, signed", tcpFlow(445), smbResponse(6, 0, 9, 9, noise(1, 16), closed(early)), smbResponse(6, 0, 9, 9, noise(2, 16), closed(late)), KindFileTime, true},
		{"SMB, QUERY_INFO", tcpFlow(445), smbResponse(16, 0, 1, 9, unsigned, basicInfo(early)), smbResponse(16, 0, 1, 9, unsigned, basicInfo(late)), KindFileTime, false},
		{"SMB, interim", tcpFlow(445), smbResponse(9, 0, 1, 9, unsigned, written), smbResponse(9, 0x103, 3, 9, unsigned, little(uint16(9), uint16(0), 0, "\x00")), KindSMBInterim, true},
		{"SMB, two writes", tcpFlow(445), smbResponse(9, 0, 1, 9, unsigned, written), smbResponse(9, 0, 1, 10, unsigned, written), KindOrder, true},
		{"SMB, login", tcpFlow(445), smbResponse(1, 0, 1, 1, unsigned, "NTLMSSP\x00"+noise(1, 8)), smbResponse(1, 0, 1, 1, unsigned, "NTLMSSP\x00"+noise(2, 8)), KindSMBLogin, true},
		{"NFS 3, WRITE", tcpFlow(2049), write3(early), write3(late), KindFileTime, true},
		{"NFS 3, the next second", tcpFlow(2049), write3(early), write3(late.Add(time.Second)), KindFileTime, true},
		{"NFS 3, nanoseconds that read as digits", tcpFlow(2049), write3(day.Add(0x20312020)), write3(day.Add(0x20322020)), KindFileTime, true},
		{"NFS 4, change", tcpFlow(2049), change4(early), change4(late), KindFileTime, false},
		{"NFS, two calls", tcpFlow(2049), rpcReply(7, big(0)), rpcReply(8, big(0)), KindOrder, false},

		{"TLS, date", tcpFlow(443), page(5, "29", "hello"), page(5, "30", "hello"), KindTLSDate, false},
		{"TLS, date far into the record", tcpFlow(443), page(400, "25", "hello"), page(400, "26", "hello"), KindTLSDate, false},
		{"TLS, other content", tcpFlow(443), page(5, "25", noise(1, 40)), page(5, "25", noise(2, 40)), KindTLSRecord, false},
		{"TLS, other keys", tcpFlow(443), tlsSealed(t, 1, 23, noise(1, 90)), tlsSealed(t, 2, 23, noise(1, 90)), KindTLSRecord, false},
		{"TLS, length", tcpFlow(8883), page(5, "25", "9"), page(5, "25", "10"), KindTLSLength, true},
		{"TLS within PostgreSQL, length", tcpFlow(5432), page(5, "25", "9"), page(5, "25", "10"), KindTLSLength, true},
		{"TLS 1.3, ticket", tcpFlow(443), ticket(1, 2), ticket(3, 4), KindTLSTicket, false},
		{"TLS 1.3, only the sealed part of a ticket", tcpFlow(443), ticket(1, 2), ticket(1, 4), KindTLSTicket, false},
		{"TLS 1.2, ticket", tcpFlow(443), ticket12(1), ticket12(2), KindTLSTicket, true},
		{"TLS 1.3, signature", tcpFlow(443), signature(1), signature(2), KindTLSHello, false},

		{"WireGuard", udpFlow(51820), tunnel("1"), tunnel("2"), KindEncrypted, true},
		{"WireGuard, handshake", udpFlow(51820), little(2, 0x1badcafe, noise(1, 84)), little(2, 0x0ddba11, noise(1, 84)), KindSession, true},
		{"WireGuard, handshake with another key", udpFlow(51820), little(2, 7, 8, noise(1, 80)), little(2, 7, 8, noise(2, 80)), KindSession, false},
		{"WireGuard, another counter", udpFlow(51820), tunnel("1"), little(4, 0x1badcafe, uint64(18), noise(3, 112)), KindEncrypted, false},
		{"WireGuard on another port", udpFlow(4500), tunnel("1"), tunnel("2"), KindEncrypted, false},
		{"Redis, INFO", tcpFlow(6379), info("41"), info("42"), KindStatistics, false},
		{"Redis, INFO on another port", tcpFlow(7000), info("41"), info("42"), KindStatistics, false},
		{"Redis, INFO of another length", tcpFlow(6379), info("99"), info("100"), KindStatistics, false},
		{"SIP is no HTTP", udpFlow(5080), sip("8f2a77bb01c9d2"), sip("01ab99cc77dd22"), KindSession, false},
		{"a duration is no counter", tcpFlow(7), "took 0.0123 s\n", "took 0.0125 s\n", KindPlainData, false},
		{"a register is no counter", tcpFlow(502), "\x00\x01\x00\x00\x00\x05\x01\x03\x02\x00\x31", "\x00\x01\x00\x00\x00\x05\x01\x03\x02\x00\x32", KindPlainData, false},
		{"time", tcpFlow(13), "now 15:09:25\n", "now 15:09:26\n", KindClock, false},
		{"JSON", tcpFlow(80), `{"count": 17}`, `{"count": 18}`, KindJSONField, false},
	}
}

// TestServices: messages as their specifications have them get their true cause, and a guess is
// marked.
func TestServices(t *testing.T) {
	for _, c := range serviceCases(t) {
		if got := Classify(seen(c.flow, []byte(c.primary), []byte(c.secondary), 256)); got.Kind != c.kind || got.Sure != c.sure {
			t.Errorf("%s: %s, sure %t; want %s, %t", c.name, got.Kind, got.Sure, c.kind, c.sure)
		}
	}
}

// TestCutMessages: the evidence may begin and end anywhere in a message. No cut makes a wrong cause
// sure.
func TestCutMessages(t *testing.T) {
	for _, c := range serviceCases(t) {
		whole := seen(c.flow, []byte(c.primary), []byte(c.secondary), 256)
		check := func(e Evidence) {
			if got := Classify(&e); got.Sure && got.Kind != c.kind {
				t.Errorf("%s, %d and %d bytes, difference at %d: surely %s", c.name, len(e.Primary), len(e.Secondary), e.At, got.Kind)
			}
		}
		for n := 1; n < 100; n++ {
			short := func(b []byte) []byte { return slices.Clip(b[:min(len(b), whole.At+n)]) }
			e := *whole
			e.Primary = short(e.Primary)
			check(e)
			e = *whole
			e.Secondary = short(e.Secondary)
			check(e)
			check(*seen(c.flow, []byte(c.primary), []byte(c.secondary), n))
		}
	}
}

// TestCiphertext: random bytes are no counter, no token and nothing sure, on any port.
func TestCiphertext(t *testing.T) {
	for _, flow := range []Flow{tcpFlow(4000), udpFlow(4000), udpFlow(443), tcpFlow(443)} {
		for seed := range 500 {
			same := noise(seed, 40)
			got := Classify(seen(flow, []byte(same+"1"+noise(seed+1000, 60)), []byte(same+"2"+noise(seed+2000, 60)), 256))
			if got.Sure || got.Kind != KindEncrypted && got.Kind != KindTLSRecord {
				t.Errorf("%s, seed %d: %+v", flow.where(), seed, got)
			}
		}
	}
}

// TestServiceNames: the VM's port has its name, also for a client behind a low port.
func TestServiceNames(t *testing.T) {
	for want, key := range map[string]frame.FlowKey{
		"mqtts (tcp 8883)":      {Kind: frame.KindTCP, GuestPort: 8883, PeerPort: 40000},
		"modbus (tcp 502)":      {Kind: frame.KindTCP, GuestPort: 502, PeerPort: 40000},
		"smb (tcp 445)":         {Kind: frame.KindTCP, GuestPort: 445, PeerPort: 40000},
		"nfs (tcp 2049)":        {Kind: frame.KindTCP, GuestPort: 2049, PeerPort: 700},
		"sip (udp 5060)":        {Kind: frame.KindUDP, GuestPort: 5060, PeerPort: 5060},
		"wireguard (udp 51820)": {Kind: frame.KindUDP, GuestPort: 51820, PeerPort: 1234},
		"to dns (udp 53)":       {Kind: frame.KindUDP, GuestPort: 51820, PeerPort: 53},
	} {
		if f := flowOf(&key); f.where() != want {
			t.Errorf("%s, want %s", f.where(), want)
		}
	}
}
