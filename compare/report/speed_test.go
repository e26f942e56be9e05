package report

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"colod/internal/test/must"
)

// An export masks and formats each of some 25,000 reports. This file checks that the fast code for
// that agrees with plain regular expressions, and that it stays fast.

// makeTexts returns random sequences of the pieces that decide what is harmless and what is a word.
func makeTexts() (texts [][]byte) {
	pieces := []string{
		"\r\n", "\r", "\n", "\t", "\f", "\v", " ", " ", ":", ": ", ",", ", ", "{", `"`, `":`, `{"`, `,"`, "-", "_", ".", "T", "Z", "é", "\xff", "\xe2\x82",
		"Date", "X-Request-ID", "Content-MD5", "userName", "hunter2", "Sat", "Sat, 21 ", "Mon, 4", "\r\nServer: ", `, "took" :`, "7", "09", "59",
		"15:09:25", "23:59:60", "15:09", "24:00:00", "2026-11-21", "21 Nov 2026", "Nov  3", ".123456789", " +01:00", " GMT",
		"31 Dec 2026: 23:59:59.123456789 +01:00", "HTTP/1.1 200 OK",
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range 20000 {
		var text []byte
		for range random.IntN(16) {
			text = append(text, pieces[random.IntN(len(pieces))]...)
		}
		texts = append(texts, text)
	}
	return texts
}

func TestMaskingIsThatOfWholeSearches(t *testing.T) {
	namedValue := regexp.MustCompile(`\r\n(` + headerForm + `): |[{,]\s*"(` + nameForm + `)"\s*:`)
	for _, text := range makeTexts() {
		ranges := slices.Concat(httpDate().FindAllIndex(text, -1), timeForms()[0].FindAllIndex(text, -1))
		for _, m := range namedValue.FindAllSubmatchIndex(text, -1) {
			ranges = append(ranges, []int{max(m[2], m[4]), max(m[3], m[5])})
		}
		for _, m := range statusLine().FindAllSubmatchIndex(text, -1) {
			code, _ := strconv.Atoi(string(text[m[2]:m[3]]))
			ranges = append(ranges, []int{m[0], m[1] + len(http.StatusText(code))})
		}
		want := slices.Clone(text)
		redact(want)
		for _, r := range ranges {
			copy(want[r[0]:r[1]], text[r[0]:])
		}
		if got := keepHarmless(text); !bytes.Equal(got, want) {
			t.Fatalf("%q is shown as\n%q, want\n%q", text, got, want)
		}
	}
}

func TestWordsAreThoseOfTheExpression(t *testing.T) {
	word := regexp.MustCompile(`(?s)\w+|.`)
	for _, text := range makeTexts() {
		if got, want := appendWords(nil, text), word.FindAll(text, -1); !slices.EqualFunc(got, want, bytes.Equal) {
			t.Fatalf("%q has the words %q, want %q", text, got, want)
		}
	}
}

var shopPage = datedHead + "Content-Type: text/html\r\n\r\n" + strings.Repeat("<tr><td>order 17: bolts, 12.50</td></tr>\n", 20)

func TestTimesAreSearchedOnlyNearClocks(t *testing.T) {
	searched := 0
	for _, near := range listNearTimes(makeDivergence(shopPage, 80).PrimaryAround) {
		searched += near[1] - near[0]
	}
	if searched == 0 || searched > timeReach {
		t.Errorf("%d bytes are searched for the one time in a page, want 1 to %d", searched, timeReach)
	}
}

func TestSidesAllocateByLinesAndNotByWords(t *testing.T) {
	b := fromDivergence(makeDivergence(shopPage, 80), "", MaxContext).Bytes
	most := 8 * bytes.Count(b.Primary, []byte("\n"))
	if n := int(testing.AllocsPerRun(10, func() { splitSides(b) })); n > most {
		t.Errorf("%d allocations, want at most %d", n, most)
	}
}

func BenchmarkConceal(b *testing.B) {
	r := fromDivergence(makeDivergence(shopPage, 80), "GET /orders", 256)
	for b.Loop() {
		r.Conceal()
	}
}

func BenchmarkWriteText(b *testing.B) {
	r := fromDivergence(makeDivergence(shopPage, 80), "GET /orders", 256).Conceal()
	for b.Loop() {
		must.OK(b, WriteText(io.Discard, r))
	}
}
