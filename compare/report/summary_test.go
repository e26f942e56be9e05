package report

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/compare"
	"colod/internal/test/must"
)

// TestSummaryOfNothing names no time at which nothing happened.
func TestSummaryOfNothing(t *testing.T) {
	var b strings.Builder
	if err := WriteSummary(&b, Summarize(slices.Values[[]*Report](nil), time.Time{}, time.Time{})); err != nil || b.String() != "no divergence has a report in this time\n" {
		t.Errorf("%q, %v", b.String(), err)
	}
	b.Reset()
	if err := WriteHTML(&b, nil, Summarize(slices.Values[[]*Report](nil), time.Time{}, time.Time{})); err != nil || !strings.Contains(b.String(), "No divergence has a report") ||
		strings.Contains(b.String(), "0001-01-01") {
		t.Errorf("%q, %v", b.String(), err)
	}
}

// TestSummaryNamesOrder: the share of the divergences that several processors bring is said in
// words.
func TestSummaryNamesOrder(t *testing.T) {
	of := func(p, s string) *Report {
		return &Report{Time: time.Unix(1, 0), Cause: Classify(&Evidence{Reason: "payload", Exact: true, Flow: Flow{Kind: "tcp", GuestPort: 6379},
			Primary: []byte(p), Secondary: []byte(s), At: 2})}
	}
	all := []*Report{of(":41\r\n", ":42\r\n"), of(":12\r\n", ":17\r\n"), of(":1000\r\n", ":1900\r\n"), of(":xyz\r\n", ":xya\r\n")}
	var b strings.Builder
	if err := WriteSummary(&b, Summarize(slices.Values(all), time.Time{}, time.Time{})); err != nil || !strings.Contains(b.String(), "\n50 % of the divergences likely come from serving clients in another order") {
		t.Errorf("%v\n%s", err, b.String())
	}
}

// TestSummaryCountsWaiting: a cause that holds output costs more than a cause that pauses the VM a
// little longer. Output that waits in three connections at once waits once, and seven seconds are
// no minute.
func TestSummaryCountsWaiting(t *testing.T) {
	all := []*Report{sample(0)}
	all[0].Timing.HeldUS, all[0].Checkpoint.StopMS = 0, 30
	for _, c := range []struct{ second, foundMS, heldMS int }{{3, 0, 1000}, {3, 4, 1994}, {3, 10, 50}, {7, 10, 500}} {
		r := sample(c.second)
		r.Time = r.Time.Add(time.Duration(c.foundMS) * time.Millisecond)
		r.Cause, r.Timing.HeldUS = cause(KindLag, "", c.heldMS == 1000), int64(c.heldMS)*1000
		r.Checkpoint.StopMS, r.Checkpoint.DelayMS = 1, float64(10-c.foundMS)
		all = append(all, r)
	}
	s := Summarize(slices.Values(all), time.Time{}, time.Time{})
	if first := s.Causes[0]; first.Cause.Kind != KindLag || first.Cause.Sure || first.Cost.WaitMS != 2500 || s.Total.WaitMS != 2500 {
		t.Errorf("first %+v, total %+v", first, s.Total)
	}
	if seconds, share := s.Hours*3600, s.Total.PerHour.WaitMS/3600e3; math.Abs(seconds-7.01) > 0.001 || math.Abs(share-2.5/7.01) > 0.001 {
		t.Errorf("%g seconds, waiting for %g of them", seconds, share)
	}
	var text, page strings.Builder
	must.OK(t, WriteSummary(&text, s))
	must.OK(t, WriteHTML(&page, all, s))
	for _, want := range []string{"(7010 ms)", "2500 ms of waiting", "the secondary lags (likely)  4      2500 ms  4 ms", "\nthe secondary lags (likely): "} {
		if !strings.Contains(text.String(), want) {
			t.Errorf("no %q in\n%s", want, &text)
		}
	}
	if !strings.Contains(page.String(), `Clients waited <b>`+length(2500+s.Total.CostMS)+`</b> for them, of which the VM was paused for 34 ms`) {
		t.Errorf("the page has no waiting:\n%s", &page)
	}

	text.Reset()
	must.OK(t, WriteSummary(&text, Summarize(slices.Values(all), day, day.Add(30*time.Minute))))
	if !strings.Contains(text.String(), "WAIT/h") || !strings.Contains(text.String(), " 5000 ms ") {
		t.Errorf("half an hour:\n%s", &text)
	}
}

// TestSummaryOfAMoment: one report without a cost covers no time, and JSON has no infinite rate.
func TestSummaryOfAMoment(t *testing.T) {
	all := slices.Values([]*Report{{Time: day, Flow: tcpFlow(80), Cause: cause(KindHTTPDate, "Date", true)}})
	_, err := json.Marshal([]any{Summarize(all, time.Time{}, time.Time{}), Suggest(all)})
	must.OK(t, err)
}

// TestOvertakenReport: the evidence for another order is stored, and short times are readable.
func TestOvertakenReport(t *testing.T) {
	v := diverged(1, 0, true)
	v.Reason, v.Exact, v.Overtaken = compare.ReasonSilenceSecondary, false, true
	v.Waited, v.Detail = 160_000, fmt.Sprintf("held %v", 160*time.Microsecond)
	c := collector(t, Options{})
	c.Diverged(v, 1, "", "")
	must.OK(t, c.Close())
	all := readAll(t, c.opt.Dir, Filter{})
	if len(all) != 1 || !all[0].Overtaken || all[0].Cause.Kind != KindOrder || !all[0].Cause.Sure {
		t.Fatalf("%+v", all)
	}
	var b strings.Builder
	must.OK(t, WriteText(&b, all[0]))
	must.OK(t, WriteHTML(&b, all, Summarize(slices.Values(all), time.Time{}, time.Time{})))
	if text := b.String(); strings.Contains(text, `\xc2`) || strings.Count(text, "160us") != 3 || strings.Contains(text, "hold.min") || strings.Contains(text, "tolerance") {
		t.Errorf("%s", text)
	}
}

// TestPassedReport: weaker evidence for another order is stored too, and makes a guess.
func TestPassedReport(t *testing.T) {
	v := diverged(1, 0, true)
	v.Reason, v.Exact, v.Passed = compare.ReasonSilenceSecondary, false, true
	if r := Of(v, day); !r.Passed || r.Cause.Kind != KindOrder || r.Cause.Sure {
		t.Errorf("%+v", r)
	}
}

// TestGuessIsNeverCutOff: a long field does not push the mark of a guess out of a table.
func TestGuessIsNeverCutOff(t *testing.T) {
	c := cause(KindJSONField, strings.Repeat("x", maxField), false)
	if got := c.words(60); !strings.HasSuffix(got, " (likely)") {
		t.Errorf("%q", got)
	}
}

// TestServicesStayApart: the count and the bytes of a cause are those of the service that it names.
func TestServicesStayApart(t *testing.T) {
	var all []*Report
	for i, port := range []uint16{143, 143, 143, 25, 25} {
		r := Of(makeDivergence(fmt.Sprintf("port %d says «yes|nay»\r\n", port), port), day.Add(time.Duration(i)*time.Second))
		r.Checkpoint = &Checkpoint{StopMS: 5, SharedBy: 1}
		r.Reveal()
		all = append(all, r)
	}
	head, rest, page := writeFirstScreen(t, all)
	if !strings.Contains(head, "imap (tcp 143), with 3 of the 5") || !strings.Contains(head, "port 143 says") {
		t.Errorf("%s", head)
	}
	_, smtp, _ := strings.Cut(rest, ": smtp (tcp 25)\n")
	_, section, _ := strings.Cut(page, "<b>2</b> of the divergences, on smtp (tcp 25).")
	for _, text := range []string{smtp, section} {
		if !strings.Contains(text, "port 25 says") || strings.Contains(text, "port 143") {
			t.Errorf("the part on SMTP is %q", text)
		}
	}
	for port := range uint16(3) {
		all = append(all, &Report{Time: day.Add(time.Minute), Flow: Flow{Kind: "tcp", GuestPort: 50000 + port, PeerPort: 40000}, Cause: cause(KindLag, "", false)})
	}
	var got []string
	for _, c := range Summarize(slices.Values(all), time.Time{}, time.Time{}).Causes {
		got = append(got, fmt.Sprint(c.Cost.Count, c.Flows))
	}
	if want := "3 [imap (tcp 143)], 2 [smtp (tcp 25)], 3 [tcp 50000 tcp 50001 tcp 50002]"; strings.Join(got, ", ") != want {
		t.Errorf("%q, want %s", got, want)
	}
}
