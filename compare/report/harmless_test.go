package report

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/compare"
	"colod/internal/frame"
	"colod/internal/test/must"
)

// drawSecret returns 16 random bytes in one of the forms that passwords, tokens and keys have.
func drawSecret(random *rand.Rand) string {
	b := make([]byte, 16)
	for i := range b {
		b[i] = byte(random.Uint32())
	}
	letters := bytes.Map(func(c rune) rune { return 'a' + c%26 }, []byte(base64.RawURLEncoding.EncodeToString(b)))
	return []string{hex.EncodeToString(b), fmt.Sprintf("%X", b), fmt.Sprintf("%020d", random.Uint64()), base64.StdEncoding.EncodeToString(b), string(letters), string(b)}[random.IntN(6)]
}

// writeViews returns all that exports, the page and the commands without --json show of a report.
func writeViews(t *testing.T, r *Report) string {
	all, shown, out := []*Report{r}, r.Conceal(), new(strings.Builder)
	s := Summarize(slices.Values(all), time.Time{}, time.Time{})
	WriteVerdict(out, s)
	must.OK(t, cmp.Or(WriteText(out, shown), WriteList(out, all), WriteSummary(out, s), WriteSuggestions(out, s.Suggestions), WriteHTML(out, all, s),
		WritePcapng(out, []*Report{shown}), json.NewEncoder(out).Encode(shown)))
	s.ConcealFields()
	must.OK(t, json.NewEncoder(out).Encode(s))
	for _, b := range [][]byte{shown.Bytes.Primary, shown.Bytes.Secondary} { // a reader may unpack them
		if encoding, body := openResponse(b); body != nil {
			out.Write(unpack(encoding, body, maxUnpacked))
		}
	}
	return out.String()
}

// findPart returns ten bytes of the secret that text has, plain or in hexadecimal digits, or "".
func findPart(text, secret string) string {
	for at := 0; at+10 <= len(secret); at++ {
		if part := secret[at : at+10]; strings.Contains(text, part) || strings.Contains(text, hex.EncodeToString([]byte(part))) {
			return part
		}
	}
	return ""
}

// TestViewsHideSecrets puts random secrets at random places of many protocols. Half of them are
// what differs.
func TestViewsHideSecrets(t *testing.T) {
	type message struct {
		port     uint16
		text     string
		encoding string // the text is the body of a compressed response
	}
	messages := []message{
		{80, "HTTP/1.1 302 Found\r\nSet-Cookie: s=abc\r\nX-Id: 1\r\nLocation: /a?code=1\r\n\r\n{\"a\": {\"b\": \"c\"}}", ""},
		{80, `{"key": {"id": "1"}, "more": ["x"]}`, ""},
		{80, `{"key": {"id": "1"}, "time": 17}`, "gzip"}, {80, "<form><input name=csrf value=1> 10:00:01</form>", "deflate"}, {80, "token=1", "stored"}, {80, "token=1", "br"},
		{6379, "*2\r\n$4\r\nAUTH\r\n$1\r\nx\r\n$30\r\n# Server\r\nuptime_in_seconds:1\r\n", ""},
		{1883, "\x10\x30\x00\x04MQTT\x04\xc2\x00\x3c\x00\x06auto-1\x00\x01u\x00\x01p", ""},
		{5432, "Q\x00\x00\x00\x30INSERT INTO users VALUES ('u', 1);\x00", ""},
		{3306, "\x4a\x00\x00\x00\x0a10.11.6-MariaDB\x00\x01\x00\x00\x00salt\x00", ""},
		{445, "\x00\x00\x00\x50\xfeSMB\x40\x00" + strings.Repeat("\x00", 74), ""},
		{5060, "INVITE sip:1@example.org SIP/2.0\r\nCall-ID: 1\r\n\r\na=crypto:1 inline:k\r\n", ""},
		{25, "220 mail ESMTP\r\nAUTH PLAIN x\r\nSubject: a\r\n", ""}, {4711, "a=1", ""},
	}
	for name, port := range map[string]uint16{"dns": 53, "ssh": 22, "tls1_2-server": 443, "tls1_3-client": 443} {
		sent, _ := real(t, name)
		messages = append(messages, message{port, string(sent[:min(len(sent), 200)]), ""})
	}
	slices.SortStableFunc(messages, func(a, b message) int { return cmp.Compare(a.text, b.text) })
	random, unpacked := rand.New(rand.NewPCG(1, 2)), 0
	for i := range 50 * len(messages) {
		m, secrets := messages[i%len(messages)], []string{drawSecret(random), drawSecret(random)}
		at, differing := random.IntN(len(m.text)+1), random.IntN(len(m.text)+1)
		a, b := m.text[:at]+secrets[0]+m.text[at:], m.text[:at]+secrets[1]+m.text[at:]
		if random.IntN(2) == 0 {
			a, b = m.text[:differing]+"1"+m.text[differing:], m.text[:differing]+"2"+m.text[differing:]
			a, b = a[:at]+secrets[0]+a[at:], b[:at]+secrets[0]+b[at:]
		}
		v := makeSides(m.port, m.encoding, a, b)
		if m.port == 53 || m.port == 5060 {
			v.Key.Kind = frame.KindUDP
		}
		r := Of(v, day)
		r.Remedy = findRemedy(r, v, nil)
		views := writeViews(t, r)
		if part := cmp.Or(findPart(views, secrets[0]), findPart(views, secrets[1])); part != "" {
			t.Fatalf("%q of %q is in:\n%s", part, a, views)
		}
		if r.Unpacked != nil {
			unpacked++
		}
		if r.Reveal(); m.encoding != "br" && findPart(writeViews(t, r), secrets[0]) == "" {
			t.Fatalf("%q is hidden on request too", a)
		}
		r = Of(v, day)
		[]Payload{PayloadRedact, PayloadNone}[random.IntN(2)].Report(r)
		if stored, err := json.Marshal([]*Bytes{r.Bytes, r.Unpacked}); err != nil || findPart(string(stored), secrets[0]) != "" {
			t.Fatalf("%q is stored: %s, %v", a, stored, err)
		}
	}
	if unpacked != 3*50 {
		t.Errorf("%d responses were unpacked", unpacked)
	}
}

// TestViewsHidePaths: a short token in a path is a secret too.
func TestViewsHidePaths(t *testing.T) {
	for request, want := range map[string]string{
		"GET /s/aB3xK9q": "GET /s/aA0aA0a", "GET /aB3xK9q": "GET /aA0aA0a", "GET /meet/abc-defg-hij": "GET /meet/aaa-aaaa-aaa",
		"PUT /v1/users/*/alice": "PUT /v1/aaaaa/*/aaaaa", "GET /index.php": "GET /index.php", "GET /": "GET /", "SELECT FROM users": "SELECT FROM users",
	} {
		v := makeSides(80, "", "HTTP/1.1 200 OK\r\nX-Request-ID: 1\r\n\r\n", "HTTP/1.1 200 OK\r\nX-Request-ID: 2\r\n\r\n")
		r := Of(v, day)
		r.Request = request
		r.Remedy = findRemedy(r, v, nil)
		if views := writeViews(t, r); !strings.Contains(views, want) || request != want && strings.Contains(views, request) {
			t.Errorf("%s should be %s, in:\n%.600s", request, want, views)
		}
		if r.Reveal(); !strings.Contains(writeViews(t, r), request) {
			t.Errorf("%s is hidden on request too", request)
		}
	}
}

// TestViewsNameTheField: advice about a field helps only if the reader learns which one it is.
func TestViewsNameTheField(t *testing.T) {
	const header, cookie, member = "%s: %d\r\n\r\n", "Set-Cookie: %s=%d\r\n\r\n", "\r\n{\"%s\": %d}"
	for _, c := range []struct {
		form, name string
		isShown    bool
	}{
		{header, "X-Request-ID", true}, {header, "X-Sha256", true}, {header, "Content-MD5", true}, {header, "CF-RAY", true},
		{header, "x-amz-id-2", true}, {header, "X-B3-TraceId", true}, {header, "ETag", true},
		{cookie, "PHPSESSID", true}, {cookie, "JSESSIONID", true}, {member, "orderID", true}, {member, "order_ID", true},
		{header, "X-3fa85f64", false}, {header, "c9bf9e57-1685-4c89-bafb-ff5af830be8a", false},
		{member, "ABCD-EFGH-JK23", false}, {cookie, "SESSa81bc81b", false},
	} {
		send := func(value int) string { return "HTTP/1.1 200 OK\r\n" + fmt.Sprintf(c.form, c.name, value) }
		r := Of(makeSides(80, "", send(1), send(2)), day)
		if views := writeViews(t, r); strings.Contains(views, c.name) != c.isShown || (r.Conceal().Cause.Field == c.name) != c.isShown {
			t.Errorf("%s should be shown: %t, in:\n%.600s", c.name, c.isShown, views)
		}
	}
}

// makeSides returns the divergence of two texts. With an encoding, they are bodies of responses.
func makeSides(port uint16, encoding, a, b string) *compare.Divergence {
	v := makeDivergence("", port)
	send := func(text string) []byte {
		if encoding == "" {
			return []byte(text)
		}
		header, packed := compressText(encoding, []byte(text))
		return fmt.Appendf(nil, "%s%s\r\n%s", okHead, header, packed)
	}
	v.PrimaryAround, v.SecondaryAround = send(a), send(b)
	v.Around = differences(v.PrimaryAround, v.SecondaryAround)[0][0]
	v.Position = uint64(v.Around)
	return v
}
