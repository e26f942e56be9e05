package report

import (
	"cmp"
	"fmt"
	"iter"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/compare"
	"colod/internal/frame"
	"colod/internal/test/must"
)

// makeDivergence makes both sides of a text in which «a|b» is a on the primary and b on the
// secondary.
func makeDivergence(text string, port uint16) *compare.Divergence {
	v, either := diverged(1, 0, true), regexp.MustCompile(`(?s)«(.*?)\|(.*?)»`)
	v.PrimaryAround, v.SecondaryAround = either.ReplaceAll([]byte(text), []byte("$1")), either.ReplaceAll([]byte(text), []byte("$2"))
	v.Around, v.Key.GuestPort = strings.Index(text, "«"), port
	return v
}

// Suggest proposes tolerances from reports, which are in order of time.
func Suggest(all iter.Seq[*Report]) []Suggestion {
	return Summarize(all, time.Time{}, time.Time{}).Suggestions
}

func collect(t *testing.T, opt Options, v *compare.Divergence) *Report {
	opt.Context = cmp.Or(opt.Context, 256)
	c := collector(t, opt)
	c.Diverged(v, 1, "", "GET /login")
	must.OK(t, c.Close())
	return readAll(t, c.opt.Dir, Filter{})[0]
}

const datedHead = "HTTP/1.1 200 OK\r\nDate: Sat, 21 Nov 2026 15:09:2«5|6» GMT\r\n"

// TestSavingNeedsTheWholeResponse: also what lies far behind the stored bytes decides.
func TestSavingNeedsTheWholeResponse(t *testing.T) {
	far := "Content-Length: 5008\r\n\r\n" + strings.Repeat("text ", 1000)
	for name, c := range map[string]struct {
		text, detail, inForce, want string
		port                        uint16
	}{
		"only the date":       {text: datedHead + far + "the end.", want: "date-80:1+0"},
		"the body too":        {text: datedHead + far + "the «en|an»d."},
		"a later segment too": {text: datedHead + far, detail: compare.DetailLaterSegments},
		"a time, then more":   {text: "HTTP/1.1 200 OK\r\n" + far + "10:00:0«1|2»", detail: compare.DetailLaterSegments, want: "time-80:0+1"},
		"its end is unseen":   {text: datedHead + far, want: "date-80:0+1"},
		"a time in the body":  {text: datedHead + far + "10:00:0«1|2»", want: "time-80:1+0 date-80:0+0"},
		"a time with a space": {text: okHead + "Content-Length: 31\r\n\r\n" + `{"time": "2026-11-21 15:09:2«5|6»"}`, want: "iso-time-80:1+0"},
		"a stored time":       {text: okHead + "Content-Length: 31\r\n\r\n" + `{"paid": "2026-11-21 15:09:2«5|6»"}`},
		"a cookie too":        {text: datedHead + "Set-Cookie: s=«abc|xyz»\r\n" + far + "the end."},
		"which is tolerated":  {text: datedHead + "Set-Cookie: s=«abc|xyz»\r\n" + far + "the end.", inForce: "Set-Cookie", want: "date-80:1+0"},
		"a longer cookie":     {text: datedHead + "Set-Cookie: s=«abc|wxyz»\r\n" + far + "the end."},
		"a wrong clock":       {text: "HTTP/1.1 204 OK\r\nDate: Sat, 21 Nov 2026 1«5|6»:09:25 GMT\r\n\r\n"},
		"a framing header":    {text: "HTTP/1.1 204 OK\r\nConnection: «close|other»\r\n\r\n"},
		"a database's time":   {text: "D\x00\x00\x00\x22\x00\x01\x00\x00\x00\x182026-11-21 15:09:25.«1|2»+00Z\x00\x00\x00\x05I", port: 5432},
	} {
		v := makeDivergence(c.text, cmp.Or(c.port, 80))
		v.Detail = c.detail
		r := collect(t, Options{Tolerances: func() []compare.Tolerance {
			return []compare.Tolerance{{Kind: frame.KindTCP, Port: 80, Header: c.inForce}}
		}}, v)
		var got []string
		for _, s := range Suggest(slices.Values([]*Report{r})) {
			got = append(got, fmt.Sprintf("%s:%d+%d", s.Name, s.Saves.Count, s.Unchecked))
		}
		if strings.Join(got, " ") != c.want || len(r.Bytes.Primary) > 512 {
			t.Errorf("%s: %v, want %q; %+v, %d bytes stored", name, got, c.want, r.Remedy, len(r.Bytes.Primary))
		}
	}
}

// TestCommandPromisesAllThatItSaves: the command for another header also adds the rule for the
// date.
func TestCommandPromisesAllThatItSaves(t *testing.T) {
	const took, end = "X-Runtime: «1|2»\r\n", "Content-Length: 0\r\n\r\n"
	var all []*Report
	for i, text := range []string{datedHead + end, datedHead + end, datedHead + took + end, "HTTP/1.1 200 OK\r\n" + took + end, datedHead + "Age: «1|2»\r\n" + end} {
		all = append(all, collect(t, Options{}, makeDivergence(text, 80)))
		all[i].Request = fmt.Sprint("GET /page", i)
	}
	out := new(strings.Builder)
	must.OK(t, WriteSummary(out, Summarize(slices.Values(all), time.Time{}, time.Time{})))
	for _, want := range []string{`saved 4 of 5 divergences.*\n.*\[\{name: x-runtime-80`, `saved 3 of 5 divergences.*\n.*\[\{name: age-80`,
		`saved 2 of 5 divergences.*\n.*=\{name: date-80`, "together would have saved 5 "} {
		if !regexp.MustCompile(want).MatchString(out.String()) {
			t.Errorf("want %s in:\n%s", want, out)
		}
	}
}

// TestNoRuleForWhatTheVMKeeps: also if a stored report has one.
func TestNoRuleForWhatTheVMKeeps(t *testing.T) {
	const head = "HTTP/1.1 200 OK\r\n"
	stored := Of(makeDivergence(`{"order_id": 1«2|3»4}`, 80), day)
	stored.Remedy = &Remedy{Whole: true, Rules: []Rule{{Name: "json-order_id-80", Entry: `{name: json-order_id-80, protocol: tcp, port: 80, pattern: '"order_id"\s*:\s*"?([0-9]+)'}`}}}
	written := Of(makeDivergence(`{"time": 1«2|3»4}`, 80), day)
	written.Request = "POST /orders"
	all := []*Report{stored, written}
	for _, text := range []string{
		`{"order_id": "a«b|c»1"}`, `{"order_id": 179000000«1|2»123}`, `{"created_at": "2026-11-21T15:09:2«5|6»Z"}`, `{"token": "X-«Y|Z»"}`, "Your order is 179000000«1|2»\n",
		head + "Set-Cookie: s=«abc|xyz»\r\n\r\n", head + "Location: /orders/«1|2»\r\n\r\n", head + "ETag: «1|2»\r\n\r\n", head + "null: «1|2»\r\n\r\n",
	} {
		all = append(all, collect(t, Options{}, makeDivergence(text, 80)))
	}
	for _, r := range all {
		if got := Suggest(slices.Values([]*Report{r})); len(got) > 0 {
			t.Errorf("%q: %s", r.Bytes.Primary, got[0].Rule)
		}
	}
	if got := Suggest(slices.Values([]*Report{Of(makeDivergence(`{"time": 1«2|3»4}`, 80), day)})); len(got) != 1 {
		t.Errorf("the present time gets %v", got)
	}
}

// TestRulesHaveTheirOwnNames: the configuration refuses a name that is used twice, or is too long.
func TestRulesHaveTheirOwnNames(t *testing.T) {
	var all []*Report
	for _, field := range []string{"now", "response_generated_at_ms"} {
		for _, value := range []string{"1«2|3»4", "a«b|c»1", "X-«Y|Z»"} {
			for _, outgoing := range []bool{false, true} {
				r := Of(makeDivergence(`{"`+field+`": "`+value+`"}`, 54321), day)
				r.Flow.Outgoing, r.Flow.PeerPort = outgoing, 54321
				all = append(all, r)
			}
		}
	}
	names := map[string]bool{}
	for _, s := range Suggest(slices.Values(all)) {
		names[s.Name] = true
		if len(s.Name) > 48 {
			t.Errorf("%s is too long", s.Name)
		}
	}
	if len(names) != len(all) {
		t.Errorf("%d rules have the names %v", len(all), names)
	}
}

// TestRedactedRemedyNamesNoMoreThanItsCause: what only looks like a header's name may be a part of
// a value.
func TestRedactedRemedyNamesNoMoreThanItsCause(t *testing.T) {
	for _, sure := range []bool{true, false} {
		r := collect(t, Options{}, makeDivergence("HTTP/1.1 204 OK\r\nX-Hunter-Duration: «1|2»\r\n\r\n", 80))
		r.Cause.Sure = sure
		if PayloadRedact.Report(r); strings.Contains(fmt.Sprint(r.Remedy), "Hunter") != sure {
			t.Errorf("sure: %v, %+v", sure, r.Remedy)
		}
	}
}

func TestWhatStaysOfThePayload(t *testing.T) {
	const sent, want = "HTTP/1.1 200 OK\r\nDate: Sat, 21 Nov 2026 15:09:25 GMT\r\nSet-Cookie: s=Ab1\r\n\r\n{\"order_id\": 17}", "HTTP/1.1 200 OK\r\nDate: Sat, 21 Nov 2026 15:09:25 GMT\r\nSet-Cookie: a=Aa0\r\n\r\n{\"order_id\": 00}"
	if got := string(keepHarmless([]byte(sent))); got != want {
		t.Errorf("%q", got)
	}
	for payload, want := range map[Payload]string{PayloadRedact: "GET", PayloadNone: ""} {
		if r := collect(t, Options{Payload: payload}, makeDivergence(`{"now": «1|2»}`, 80)); r.Request != want || r.Remedy != nil {
			t.Errorf("%s: %q, %+v", payload, r.Request, r.Remedy)
		}
	}
}

func TestQuotedWordsStayText(t *testing.T) {
	for _, word := range []string{"web1", "a b", `'[0-9]'`, `'"a"\s'`, "'$HOME `id`'"} {
		if got, err := exec.Command("sh", "-c", "printf %s "+quoteWord(word)).Output(); string(got) != word {
			t.Errorf("%q becomes %q, %v", word, got, err)
		}
	}
}

func FuzzRemedy(f *testing.F) {
	v := makeDivergence(datedHead+"Content-Length: 9\r\n\r\n{\"id\": «1|2»}", 80)
	f.Add(v.PrimaryAround, v.SecondaryAround)
	packed := makeCompressed(okHead, "10:00:0«1|2»", "gzip", true)
	f.Add(packed.PrimaryAround, packed.SecondaryAround)
	f.Fuzz(func(t *testing.T, mine, theirs []byte) {
		if ranges := differences(mine, theirs); len(ranges) > 0 {
			v.PrimaryAround, v.SecondaryAround, v.Around = mine, theirs, ranges[0][0]
			r := Of(v, time.Time{})
			if m := findRemedy(r, v, nil); len(m.Rules) > 0 && len(mine) != len(theirs) {
				t.Errorf("%+v for two lengths", m)
			}
			splitSides(r.showBytes())
		}
	})
}

// addDateRemedy makes r a report of a whole response in which only the date differs.
func addDateRemedy(r *Report) *Report {
	r.Remedy = findRemedy(sample(0), makeDivergence(datedHead+"Content-Length: 0\r\n\r\n", 80), nil)
	return r
}

// TestReportsOfEarlierReleases have only their stored bytes, which decide as far as they reach.
func TestReportsOfEarlierReleases(t *testing.T) {
	for body, want := range map[string]string{"ab": "[1 0]", "a": "[0 1]", "a«b|c»": "[]"} {
		v := makeDivergence(datedHead+"Content-Length: 2\r\n\r\n"+body, 80)
		v.Offset, v.Len = v.Around, uint32(len(v.PrimaryAround))
		var got []int
		for _, s := range Suggest(slices.Values([]*Report{Of(v, day)})) {
			got = append(got, s.Saves.Count, s.Unchecked)
		}
		if fmt.Sprint(got) != want {
			t.Errorf("%s: saved and unchecked are %v, want %s", body, got, want)
		}
	}
}
