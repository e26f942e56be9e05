package report

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/internal/test/must"
)

const (
	fetched = "* 1 FETCH (BODY[] {9}\r\nsecret!\r\n)\r\nA7 OK Fetch completed (0.0«15|23» + 0.000 + 0.0«14|22» secs).\r\n"
	queued  = "250 2.0.0 Ok: queued as «022EE|EC9AA»142\r\n"
	// transferred is how Pure-FTPd begins to confirm a download.
	transferred = "226-File successfully transferred\r\n226 "
)

// makeTried returns the report of a text as the collector writes it.
func makeTried(text string, port uint16) *Report {
	v := makeDivergence(text, port)
	v.Offset, v.Len = v.Around, uint32(len(v.PrimaryAround))
	r := Of(v, day)
	r.Remedy = findRemedy(r, v, nil)
	return r
}

func extractPattern(g Suggestion) string {
	_, pattern, _ := strings.Cut(g.Rule, "pattern: '")
	return strings.TrimSuffix(pattern, "'}")
}

// TestTextProtocols: a rule is proposed only for what the server says about this response.
func TestTextProtocols(t *testing.T) {
	const unsafe, unknown = "would be unsafe", "has no proposal"
	const page = "HTTP/1.1 200 OK\r\n\r\n<html>"
	for _, c := range []struct {
		port                  uint16
		text, pattern, advice string
	}{
		{143, fetched, `(?m)^[\w.-]+ OK [^\r\n]*\bcompleted \(` + sumGroup + ` secs\)\.\r\n`, ""},
		{10143, fetched + fetched, `(?m)^[\w.-]+ OK [^\r\n]*\bcompleted \(` + sumGroup + ` secs\)\.\r\n`, ""},
		{110, "+OK hunter2 done in 1«2|4» ms\r\n", `(?m)^\+OK [^\r\n]*\bdone in ` + millisGroup + ` ms\r\n`, ""},
		{21, "226 Transfer complete. 512 bytes in 0.0«1|2» seconds.\r\n", `(?m)^2[0-9]{2} [^\r\n]*\bbytes in ` + secondsGroup + ` seconds\.\r\n`, ""},
		{119, "240 Article posted, took 0.«1|2»s today\r\n", `(?m)^2[0-9]{2} [^\r\n]*\btook ` + secondsGroup + `s\b`, ""},
		{2628, "250 ok [d/m/c = 1/0/15; «0|1».000r 0.000u 0.000s]\r\n", `(?m)^2[0-9]{2} [^\r\n]*\b` + timesGroup + `s\]\r\n`, ""},
		{21, transferred + "0.001 seconds (measured here), «7.00|6.41» Mbytes per second\r\n", `(?m)^226 [^\r\n]*\b` + rateGroup + `bytes per second\r\n`, ""},
		{21, "226 Transfer complete («12.50|13.25» KB/s).\r\n", `(?m)^226 [^\r\n]*\b` + rateGroup + `B/s\)\.\r\n`, ""},
		{25, "250 Ok, 0.«1|2» s elapsed\r\n", `(?m)^2[0-9]{2} [^\r\n]*\b` + secondsGroup + ` s elapsed\r\n`, ""},
		{25, "220 mx ESMTP Exim 4.96 Sat, 21 Nov 2026 15:09:2«5|6» +0000\r\n", greetingTime().String(), ""},
		{80, page + "<p>Page generated in 0.0«1|2» seconds</p></html>", `\bPage generated in ` + secondsGroup + ` seconds<`, ""},

		{25, queued, "", unsafe},
		{25, "250 OK id=1rXk2«a-0003Fz|b-0004Ga»-1T\r\n", "", unsafe},
		{25, "250 Ok: queued as «022EE|EC9AA»142, took 0.«1|2» s\r\n", "", unsafe},
		{25, "250 Done in 0.«1|2» s, queued as «022EE|EC9AA»142\r\n", "", unknown},
		{25, "250 Token expires in 3«0|1».5 seconds\r\n", "", unknown},
		{25, "250 Will be done in 3«0|1» seconds\r\n", "", unsafe},
		{143, "A1 OK [APPENDUID 17 4«1|2»] Append completed (0.«1|2» + 0.0 secs).\r\n", "", unsafe},
		{143, "A1 OK Fetch completed («9.999|10.001» + 0.000 secs).\r\n", "", ""},
		{143, "A1 OK Fetch completed (0.00«1 + 0.000|2 + 0.000 + 0.001» secs).\r\n", "", ""},
		{143, "* 1 FETCH (BODY[] {30}\r\nBackup completed (0.«5|6» secs).\r\n)\r\nA1 OK Fetch completed (0.1 + 0.0 secs).\r\n", "", unknown},
		{143, "* 1 FETCH (BODY[] {30}\r\nJob OK and completed (0.«5|6» secs).\r\n)\r\nA1 OK Fetch completed.\r\n", "", unknown},
		{143, "* 1 FETCH (INTERNALDATE \"21-Nov-2026 15:09:2«5|6» +0000\")\r\nA1 OK Done.\r\n", "", unsafe},
		{2628, "250 ok [d/m/c = 1/0/1«5|6»; «0|1».000r 0.000u 0.000s]\r\n", "", unsafe},
		{2628, "200 ok; «0|1».000r 0.000u 0.000s]\r\n.\r\n250 ok\r\n", "", unknown},
		{21, "230 Your limit is «12.50|13.25» KB/s\r\n", "", unknown},
		{21, "226 «12.50|13.25» Kbytes used of your quota\r\n", "", unknown},
		{21, "226 «12.50|13.25» seconds until the file expires\r\n", "", unknown},
		{143, "A1 OK Fetch of version 0.1«2|3»", "", unknown},
		{110, "+OK 40 octets\r\n+OK backup took 0.«5|6» secs\r\n.\r\n", "", unknown},
		{110, "+OK ready <1896.«697170952|123456789»@mx>\r\n", "", unknown},
		{21, "227 Entering Passive Mode (192,0,2,10,195,«14|27»)\r\n", "", unsafe},
		{119, "220 1 <a@b>\r\nDate: Sat, 21 Nov 2026 15:09:2«5|6» +0000\r\n\r\ntext\r\n.\r\n", "", unsafe},
		{6379, "$20\r\n200 job took 0.«5|6» secs\r\n", "", unknown},
		{11211, "VALUE k 0 19\r\n2026-11-21 15:09:2«5|6»\r\nEND\r\n", "", unsafe},
		{11211, "STAT rusage_user 0.1«2|3»\r\nEND\r\n", "", ""},
		{3306, "\x13\x00\x00\x04\x12200 took 0.«5|6» secs\n", "", ""},
		{5060, "SIP/2.0 200 OK\r\nTo: <sip:a@b>;tag=«a6c8|f00d»5cf\r\n\r\n", "", unsafe},
		{80, page + "Your build took 0.«5|6» secs</html>", "", unknown},
		{4711, page + "\n200 rows processed in 0.«5|6» secs\n", "", unknown},
	} {
		head, rest, _ := writeFirstScreen(t, []*Report{makeTried(c.text, c.port)})
		var got string
		for _, g := range Suggest(slices.Values([]*Report{makeTried(c.text, c.port)})) {
			if got += extractPattern(g); g.Saves.Count != 1 || g.Warning == "" {
				t.Errorf("%q: %+v", c.text, g)
			}
		}
		if got != c.pattern || !strings.Contains(head+rest, cmp.Or(c.advice, "help most")) {
			t.Errorf("%q gets the pattern %s, want %s and %q in\n%s", c.text, got, c.pattern, c.advice, head)
		}
	}
}

// TestDurationAndRate: Pure-FTPd's line needs two rules, and one command adds both.
func TestDurationAndRate(t *testing.T) {
	for _, numbers := range []string{
		"0.0«30|35» seconds (measured here), «56.20|48.50» K",
		"0.0«00|25» seconds (measured here), «15.28 M|20.84 K»",
	} {
		head, _, _ := writeFirstScreen(t, []*Report{makeTried(transferred+numbers+"bytes per second\r\n", 21)})
		for _, want := range []string{"to tolerate the duration and the transfer rate in ftp (tcp 21)", "saved 1 of the 1", secondsGroup, rateGroup} {
			if !strings.Contains(head, want) {
				t.Errorf("%q: want %q in\n%s", numbers, want, head)
			}
		}
	}
}

// TestDurationThatNoRuleHides: the compared bytes end inside the line if a TCP segment ends there,
// or if the other copy's line is shorter. The report still names the duration.
func TestDurationThatNoRuleHides(t *testing.T) {
	for _, c := range []struct {
		port uint16
		text string
	}{
		{143, ")\r\nKDDE86 OK Fetch completed (0.1«87|25» + 0.000 + 0.1"},
		{143, ")\r\nKDDE28 OK Fetch completed (0.«278|177»"},
		{21, transferred + "0.0«43|01» seconds (measured here), «30.26 Kbytes per second\r|1.35 Mbytes per second\r\n»"},
		{21, transferred + "0.0«01|67» seconds (measured here), «3.35 Mbytes per second\r\n|33.78 Kbytes per second\r»"},
	} {
		r := makeTried(c.text, c.port)
		if r.Cause.Advice != durationAdvice || len(r.Remedy.Rules) > 0 || r.Remedy.Obstacle != "" {
			t.Errorf("%q has the cause %+v and the remedy %+v", c.text, r.Cause, r.Remedy)
		}
	}
}

// TestDurationRaisesNoDoubt: a duration that a rule has missed does not speak against the rule.
func TestDurationRaisesNoDoubt(t *testing.T) {
	for text, doubts := range map[string]int{"A1 OK Fetch completed (0.«278|177»": 0, "* «1|2» EXISTS\r\n": 1} {
		r := makeTried(text, 143)
		r.Rule = "duration"
		if s := Summarize(slices.Values([]*Report{r}), time.Time{}, time.Time{}); len(s.Rules) != doubts {
			t.Errorf("%q raises the doubts %+v, want %d", text, s.Rules, doubts)
		}
	}
}

// TestDiscoveryHasNoLines: a byte of a datagram that happens to be a line end changes no proposal.
func TestDiscoveryHasNoLines(t *testing.T) {
	r := &Report{Flow: Flow{Kind: "udp", GuestPort: 5353, Service: "mdns"}, Bytes: &Bytes{Primary: []byte{1, '\n'}, Secondary: []byte{2, 3}}}
	if rules := propose(r); len(rules) != 1 || !strings.Contains(rules[0].Entry, "uncompared") {
		t.Errorf("the proposal is %+v", rules)
	}
}

// TestPatternSparesContent: the rule for a status line matches no ordinary line of a mail.
func TestPatternSparesContent(t *testing.T) {
	pattern := regexp.MustCompile(extractPattern(Suggest(slices.Values([]*Report{makeTried(fetched, 143)}))[0]))
	for _, line := range []string{"(0.5 secs)", "Backup completed (0.5 + 0.1 secs).", "> A1 OK Fetch completed (0.5 + 0.1 secs).", "A1 OK completed (0.5 + 0.1 secs). Bye"} {
		if pattern.MatchString("Subject: a\r\n\r\n" + line + "\r\n") {
			t.Errorf("%s matches %q", pattern, line)
		}
	}
}

// TestNoLineRuleForStoredText: the VM as a client sends what it has stored, and a POST stores.
func TestNoLineRuleForStoredText(t *testing.T) {
	for _, c := range []struct {
		text, request string
		flow          Flow
	}{{"250 took 0.«1|2» s\r\n", "", outgoing("tcp", 25)}, {"Rendered in 0.«1|2» s</html>", "POST /jobs", tcpFlow(80)}} {
		v := makeDivergence(c.text, 80)
		r := &Report{Flow: c.flow, Request: c.request}
		if pattern, _ := r.findLinePattern(&Bytes{At: v.Around, Primary: v.PrimaryAround, Secondary: v.SecondaryAround}); pattern != "" {
			t.Errorf("%q gets %s", c.text, pattern)
		}
	}
}

// TestOneRuleForAService: also reports that were stored without a rule get it, and it survives
// masking, because it quotes nothing.
func TestOneRuleForAService(t *testing.T) {
	var all []*Report
	for _, text := range []string{fetched, "b.2 OK [READ-WRITE] Select completed (0.00«1|2» + 0.000 secs).\r\n", "* «1|2» EXISTS\r\n"} {
		r := makeTried(text, 143)
		r.Cause, r.Remedy = Classify(r.evidence()), &Remedy{}
		all = append(all, r)
	}
	masked := makeTried(fetched, 143)
	PayloadRedact.Report(masked)
	s := Summarize(slices.Values(append(all, masked, makeTried(queued, 25))), time.Time{}, time.Time{})
	var out strings.Builder
	must.OK(t, WriteSuggestions(&out, s.Suggestions))
	WriteUnproposed(&out, s)
	for _, want := range []string{"would have saved 3 of 4 divergences in imap (tcp 143)", `no proposal for 1 in smtp (tcp 25), with the cause "data with an identifier`} {
		if len(s.Suggestions) != 1 || !strings.Contains(out.String(), want) {
			t.Errorf("want one rule, and %q in\n%s", want, &out)
		}
	}
	if text := fmt.Sprint(masked.Remedy); strings.Contains(text, "Fetch") || strings.Contains(text, "A7") {
		t.Errorf("the rule quotes the response: %s", text)
	}
}
