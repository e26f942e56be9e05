package report

import (
	"bytes"
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"fmt"
	"io"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/compare"
	"colod/internal/test/must"
)

// compressText compresses text. "raw" is deflate without zlib's wrapper, and "stored" is gzip that
// keeps the text as it is. br and zstd get gzip's bytes, which are as unreadable.
func compressText(encoding string, text []byte) (header string, packed []byte) {
	var out bytes.Buffer
	var w io.WriteCloser = gzip.NewWriter(&out)
	switch encoding {
	case "deflate":
		w = zlib.NewWriter(&out)
	case "raw":
		encoding = "deflate"
		w, _ = flate.NewWriter(&out, flate.DefaultCompression)
	case "stored":
		encoding = "gzip"
		w, _ = gzip.NewWriterLevel(&out, gzip.NoCompression)
	}
	_, _ = w.Write(text)
	w.Close()
	return "Content-Encoding: " + encoding + "\r\n", out.Bytes()
}

// makeCompressed is makeDivergence for a response with a compressed body. As in the comparison,
// both sides end with the shorter one.
func makeCompressed(head, body, encoding string, isChunked bool) *compare.Divergence {
	heads, v := makeDivergence(head, 80), makeDivergence(body, 80)
	respond := func(head, text []byte) []byte {
		header, packed := compressText(encoding, text)
		if !isChunked {
			return fmt.Appendf(nil, "%s%sContent-Length: %d\r\n\r\n%s", head, header, len(packed), packed)
		}
		out := fmt.Appendf(nil, "%s%sTransfer-Encoding: chunked\r\n\r\n", head, header)
		for chunk := range slices.Chunk(packed, 100) {
			out = fmt.Appendf(out, "%x\r\n%s\r\n", len(chunk), chunk)
		}
		return append(out, "0\r\n\r\n"...)
	}
	a, b := respond(heads.PrimaryAround, v.PrimaryAround), respond(heads.SecondaryAround, v.SecondaryAround)
	n := min(len(a), len(b))
	v.PrimaryAround, v.SecondaryAround, v.Around = a[:n], b[:n], differences(a, b)[0][0]
	return v
}

const okHead = "HTTP/1.1 200 OK\r\n"

// makeArticles returns a page of which the footer is far from the head, also when it is compressed.
func makeArticles(n int) (page string) {
	for i := range n {
		page += fmt.Sprintf("<p>Article %d costs %d</p>\n", i, i*i%977)
	}
	return page
}

// TestCompressedResponses: the cause is the text that differs, and nothing suggests a tolerance for
// it.
func TestCompressedResponses(t *testing.T) {
	page := makeArticles(300)
	for _, c := range []struct{ text, kind, advice string }{
		{page + "<footer>Rendered at 10:00:0«1|2»</footer>", KindClock, KindCompressed},
		{`{"text": "` + strings.ReplaceAll(page, "\n", "") + `", "time": 1«2|3»4}`, KindJSONField, KindCompressed},
		{`{"order_id": "«abc|xyz»"}`, KindJSONField, KindJSONField},
		{page + "<input name=csrf value=«x1y2z3a4b5c6d7|k9l8m7n6o5p4q3»>", KindSession, KindSession},
		{page + "<footer>Rendered in 0.«1|2345» s</footer>\n</html>", KindPlainData, KindPlainData},
	} {
		for i, encoding := range []string{"gzip", "gzip", "deflate", "deflate", "raw", "raw", "stored", "stored"} {
			r, out := collect(t, Options{}, makeCompressed(okHead, c.text, encoding, i%2 == 0)), new(strings.Builder)
			r.Reveal()
			s := Summarize(slices.Values([]*Report{r}), time.Time{}, time.Time{})
			must.OK(t, WriteSummary(out, s))
			at := strings.Index(c.text, "«")
			if r.Cause.Kind != c.kind || r.Cause.Advice != advice[c.advice].advice || len(s.Suggestions) > 0 || len(Suggest(slices.Values([]*Report{Of(makeCompressed(okHead, c.text, encoding, true), day)}))) > 0 ||
				r.Unpacked == nil || !bytes.HasSuffix(r.Unpacked.Primary[:r.Unpacked.At], []byte(c.text[at-8:at])) || !strings.Contains(out.String(), "^") || !strings.Contains(out.String(), " body: ") {
				t.Errorf("%s, %s, case %d: %+v\n%s", c.kind, encoding, i, r.Cause, out)
			}
		}
	}
}

// TestCompressedAndUnreadable: where the text cannot be seen, the report still names the
// compression.
func TestCompressedAndUnreadable(t *testing.T) {
	page := makeArticles(300) + "10:00:0«1|2»"
	cutOff, headless, random := makeCompressed(okHead, page, "stored", true), makeCompressed(okHead, page, "gzip", true), makeCompressed(okHead, page, "gzip", false)
	cutOff.PrimaryAround, cutOff.SecondaryAround, cutOff.Around = cutOff.PrimaryAround[:500], append(cutOff.SecondaryAround[:499:499], 0xff), 499
	cutOff.PrimaryAround[len(cutHead(cutOff.PrimaryAround))+len("64\r\n")] = 0 // no gzip any more
	headless.PrimaryAround, headless.SecondaryAround, headless.Around = random.PrimaryAround[300:700], random.PrimaryAround[700:1100], 0
	bomb := makeCompressed(okHead, strings.Repeat("0", 8<<20)+"«1|2»", "gzip", false)
	for name, c := range map[string]struct {
		v    *compare.Divergence
		want string
	}{
		"br":                {makeCompressed(okHead, page, "br", true), "compressed HTTP response br"},
		"zstd":              {makeCompressed(okHead, page, "zstd", false), "compressed HTTP response zstd"},
		"damaged":           {cutOff, "compressed HTTP response gzip"},
		"without its head":  {headless, "compressed HTTP response (likely)"},
		"behind the limit":  {bomb, "compressed HTTP response gzip"},
		"an unknown coding": {makeDivergence(okHead+"Content-Encoding: hunter\r\n\r\n10:00:0«1|2»", 80), "time of day in the data (likely)"},
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		r := Of(c.v, day)
		runtime.ReadMemStats(&after)
		if used := after.TotalAlloc - before.TotalAlloc; r.Cause.words(80) != c.want || r.Unpacked != nil || used > 4<<20 {
			t.Errorf("%s: %q with %d bytes, want %q", name, r.Cause.words(80), used, c.want)
		}
	}
}

// TestHeadOfCompressedResponse: a rule for the date is promised only if the bodies agree.
func TestHeadOfCompressedResponse(t *testing.T) {
	for body, obstacle := range map[string]string{"It is 10:00:01.": "", "It is 10:00:0«1|2».": "gzip body: time of day in the data"} {
		r := collect(t, Options{}, makeCompressed(datedHead, body, "stored", true))
		if r.Cause.Kind != KindHTTPDate || r.Remedy.Obstacle != obstacle || r.Remedy.Whole != (obstacle == "") || !bytes.HasSuffix(r.Unpacked.Primary, []byte("\r\n\r\nIt is 10:00:01.")) {
			t.Errorf("%s: %+v, %+v, %q", body, r.Cause, r.Remedy, r.Unpacked.Primary)
		}
	}
}

// TestCutOffResponse: a window may end anywhere, and one side before the other.
func TestCutOffResponse(t *testing.T) {
	whole, found := makeCompressed(okHead, "It is 10:00:0«1|2».\n"+makeArticles(40), "gzip", true), 0
	for end := whole.Around + 1; end < len(whole.PrimaryAround); end++ {
		v := *whole
		v.PrimaryAround, v.SecondaryAround = v.PrimaryAround[:end], v.SecondaryAround[:max(end-end%3, v.Around+1)]
		switch r := Of(&v, day); {
		case r.Cause.Encoding != "gzip":
			t.Fatalf("%d bytes: %+v", end, r.Cause)
		case r.Cause.Kind == KindClock:
			found++
		}
	}
	if found < 100 {
		t.Errorf("the time is found in %d windows", found)
	}
}

// TestHeadline: it names the field and the request.
func TestHeadline(t *testing.T) {
	const end = "Content-Length: 13\r\n\r\n"
	for want, v := range map[string]*compare.Divergence{
		"to tolerate the field time in GET /login. ":                             makeDivergence(okHead+end+`{"time": 1«2|3»4}`, 80),
		"to tolerate the field time and the header Date in GET /login. ":         makeDivergence(datedHead+end+`{"time": 1«2|3»4}`, 80),
		"to tolerate the time of day in GET /login. ":                            makeDivergence(okHead+end+`Now: 10:00:0«1|2»`, 80),
		`"gzip body: JSON field time (likely)" in GET /login on http (tcp 80), `: makeCompressed(okHead, `{"time": 1«2|3»4}`, "gzip", true),
	} {
		out := new(strings.Builder)
		WriteVerdict(out, Summarize(slices.Values([]*Report{collect(t, Options{}, v)}), time.Time{}, time.Time{}))
		if headline, _, _ := strings.Cut(out.String(), "\n"); !strings.Contains(headline, want) {
			t.Errorf("%q lacks %q", headline, want)
		}
	}
}

// TestHeaderOfDifferingBody: switching a header off is advised only if the bodies agree.
func TestHeaderOfDifferingBody(t *testing.T) {
	const head = okHead + "X-Sha256: «ab|cd»\r\nContent-Type: text/plain\r\n\r\n"
	for body, isAdvised := range map[string]bool{"": true, "equal": true, "equal" + head: true, "«one|two»": false} {
		r := collect(t, Options{}, makeDivergence(head+body, 80))
		r.Reconsider()
		if r.Cause.Kind != KindHTTPHeader || strings.Contains(r.Cause.Advice, "Switch the header off") != isAdvised {
			t.Errorf("%q: %+v", body, r.Cause)
		}
	}
}
