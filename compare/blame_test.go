package compare

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"colod/internal/frame"
	"colod/internal/frame/frametest"
)

// service has a server's rules, and two responses whose differences these rules hide.
type service struct {
	rules        []Tolerance
	mine, theirs string
}

func makePatternRules(patterns ...string) (rules []Tolerance) {
	for _, p := range patterns {
		rules = append(rules, Tolerance{Name: p, Kind: frame.KindTCP, Port: 80, Pattern: regexp.MustCompile(p)})
	}
	return rules
}

func formatTransfer(seconds, rate string) string {
	return "226-File successfully transferred\r\n226 " + seconds + " seconds (measured here), " + rate + "bytes per second\r\n"
}

// The bytes of Dovecot and Pure-FTPd are from real reports, and their rules are the proposed ones.
var (
	dovecot = service{
		makePatternRules(`(?m)^[\w.-]+ OK [^\r\n]*\bcompleted \(([0-9]+\.[0-9]+(?: \+ [0-9]+\.[0-9]+)+) secs\)\.\r\n`),
		"ICOG5 OK Fetch completed (0.022 + 0.000 + 0.021 secs).\r\n", "ICOG5 OK Fetch completed (0.041 + 0.000 + 0.040 secs).\r\n"}
	pureFTPd = service{
		makePatternRules(`(?m)^2[0-9]{2} [^\r\n]*\b([0-9]+\.[0-9]+) seconds \(measured here\)`,
			`(?m)^226 [^\r\n]*\b([0-9]+\.[0-9]+ [kKMG]?)bytes per second\r\n`),
		formatTransfer("0.001", "16.53 M"), formatTransfer("0.018", "60.94 K")}
	sessions  = service{makePatternRules(`token=(\w+)`), "token=abcdef;", "token=uvwxyz;"}
	webServer = service{[]Tolerance{dateRule, {Name: "runtime", Kind: frame.KindTCP, Port: 80, Header: "X-Runtime"}},
		string(response(25, "X-Runtime: 17 ms\r\n", "")), string(response(26, "X-Runtime: 23 ms\r\n", ""))}
	cookies = service{[]Tolerance{dateRule, {Name: "cookie", Kind: frame.KindTCP, Port: 80, Header: "Set-Cookie"}},
		string(response(25, "Set-Cookie: sid=00112233\r\n", "")), string(response(26, "Set-Cookie: sid=0011aaff\r\n", ""))}
)

// dialogue is a connection in which a rule has hidden a difference.
type dialogue struct {
	*world
	p, s  conn
	sent  int    // the bytes on which the copies have agreed
	asked uint32 // the bytes that the client has sent
}

func (d *dialogue) ask() {
	const request = "next\r\n"
	d.input(d.p.fromClient(d.p.iss, int(d.asked), []byte(request), 0, d.sent))
	d.asked += uint32(len(request))
}

// answer sends the copies' next segments. A copy whose text is "" sends nothing.
func (d *dialogue) answer(mine, theirs string) {
	if mine != "" {
		d.primary(d.p.data(d.sent, []byte(mine), 0, d.asked, 1000))
	}
	if theirs != "" {
		d.secondary(d.s.data(d.sent, []byte(theirs), 0, d.asked, 1000))
	}
	d.settle()
}

func (d *dialogue) agree(mine, theirs string) {
	d.answer(mine, theirs)
	d.noDivergence()
	d.sent += len(mine)
}

func TestWhatCountsAgainstRule(t *testing.T) {
	const mail = "403244c9d9bee86d7ffa08c6901b307d342\r\n)\r\n"
	const soon, late = defaultHold + time.Millisecond, 200 * time.Millisecond
	differ := func(mine, theirs string) func(*dialogue) {
		return func(d *dialogue) { d.answer(mine, theirs) }
	}
	split := func(start, mine, theirs string) func(*dialogue) {
		return func(d *dialogue) { d.agree(start, start); d.answer(mine, theirs) }
	}
	silence := func(mine, theirs string, wait time.Duration) func(*dialogue) {
		return func(d *dialogue) { d.answer(mine, theirs); d.tick(wait) }
	}
	acknowledge := func(d *dialogue) { d.secondary(d.s.data(d.sent, nil, 0, d.asked, 1000)) }
	overdue := func(mine, theirs string) func(*dialogue) {
		return func(d *dialogue) {
			d.primary(d.p.data(d.sent, []byte(mine), 0, d.asked, 1000))
			d.secondary(d.s.data(d.sent, []byte(theirs), 0, d.asked, 1000))
			d.pumpA(100)
			d.tick(soon)
		}
	}
	for _, c := range []struct {
		name    string
		service service
		then    func(*dialogue)
		reason  Reason
		counts  bool
	}{
		{"the secondary's rate is longer", pureFTPd,
			differ(formatTransfer("0.018", "60.94 K"), formatTransfer("0.011", "101.18 K")), ReasonPayload, false},
		{"the primary's rate is longer", pureFTPd,
			differ(formatTransfer("0.004", "456.22 K"), formatTransfer("0.000", "4.89 M")), ReasonPayload, false},
		{"the duration is longer", pureFTPd,
			differ(formatTransfer("9.004", "4.22 K"), formatTransfer("10.000", "3.89 K")), ReasonPayload, false},
		{"a longer value shifts a long text", sessions,
			differ("token=abc;"+strings.Repeat("xx-", 400), "token=abcd;"+strings.Repeat("xx-", 400)), ReasonPayload, false},
		{"a header's number is longer", webServer,
			differ(string(response(25, "X-Runtime: 9 ms\r\n", "")), string(response(26, "X-Runtime: 10 ms\r\n", ""))), ReasonPayload, false},
		{"the segment ends behind the first number", dovecot,
			differ(mail+"ICOG28 OK Fetch completed (0.062", mail+"ICOG28 OK Fetch completed (0.056"), ReasonPayload, false},
		{"the segment ends in the last number", dovecot,
			differ(mail+"ICOG6 OK Fetch completed (0.031 + 0.000 + 0.03", mail+"ICOG6 OK Fetch completed (0.013 + 0.000 + 0.01"), ReasonPayload, false},
		{"the segment begins in the words", dovecot,
			split(mail+"ICOG7 OK Fetch comp", "leted (0.031 + 0.000 + 0.030 secs).\r\n", "leted (0.013 + 0.000 + 0.012 secs).\r\n"), ReasonPayload, false},
		{"the segment begins in the number", dovecot,
			split(mail+"ICOG7 OK Fetch completed (0.0", "31 + 0.000 + 0.030 secs).\r\n", "13 + 0.000 + 0.012 secs).\r\n"), ReasonPayload, false},
		{"the secondary lags behind a duration", dovecot, func(d *dialogue) { acknowledge(d); silence(mail, "", late)(d) }, ReasonSilenceSecondary, false},
		{"the secondary lags behind a rate", pureFTPd, silence("200 OK\r\n", "", soon), ReasonSilenceSecondary, false},
		{"the secondary lags behind a date", webServer, silence(webServer.mine, "", soon), ReasonSilenceSecondary, false},
		{"the primary lags behind a duration", dovecot, silence("", mail, time.Minute), ReasonSilencePrimary, false},
		{"the secondary lags within a response", sessions, func(d *dialogue) { d.agree("wel", "wel"); silence("come", "", soon)(d) }, ReasonSilenceSecondary, false},
		{"the secondary lacks the request", sessions, silence("welcome", "", late), ReasonSilenceSecondary, false},
		{"only an acknowledgement lags", sessions, func(d *dialogue) {
			d.primary(d.p.data(d.sent, nil, 0, d.asked, 1000))
			d.tick(late)
		}, ReasonSilenceSecondary, false},
		{"the secondary's duration is overdue", dovecot, overdue(dovecot.mine, dovecot.theirs), ReasonPayload, false},

		{"other words", sessions, differ("welcome", "refused"), ReasonPayload, true},
		{"other words behind the value", sessions, differ("token=abc; welcome", "token=xyz; refused"), ReasonPayload, true},
		{"another byte right behind the value", sessions, differ("token=abc;", "token=abc!"), ReasonPayload, true},
		{"an error in place of the value", sessions, differ("token=abcdef;", "token=<none>;"), ReasonPayload, true},
		{"another status", dovecot, differ(dovecot.mine, "ICOG5 NO Fetch failed (0.041 + 0.000 + 0.040 secs).\r\n"), ReasonPayload, true},
		{"another number", pureFTPd, differ("226 2 matches total\r\n", "226 3 matches total\r\n"), ReasonPayload, true},
		{"a deleted cookie", cookies, differ(cookies.mine, string(response(26, "Set-Cookie: sid=; Max-Age=0\r\n", ""))), ReasonPayload, true},
		{"another page behind a hidden date", cookies,
			differ(string(response(25, "", strings.Repeat("a-", 500))), string(response(26, "", strings.Repeat("b-", 500)))), ReasonPayload, true},
		{"the secondary's other words are overdue", sessions, overdue("welcome", "refused"), ReasonPayload, true},
		{"the secondary stays silent", sessions, silence("welcome", "", soon), ReasonSilenceSecondary, true},
		{"the secondary only acknowledges", cookies, func(d *dialogue) { acknowledge(d); silence("welcome", "", late)(d) }, ReasonSilenceSecondary, true},
		{"the secondary stays silent after a hidden date", cookies, func(d *dialogue) {
			d.agree(string(response(25, "", "")), string(response(26, "", "")))
			d.ask()
			silence("welcome", "", soon)(d)
		}, ReasonSilenceSecondary, true},
		{"the primary stays silent", sessions, silence("", "refused", time.Minute), ReasonSilencePrimary, true},
		{"the secondary closes", sessions, func(d *dialogue) {
			d.secondary(d.s.data(d.sent, nil, frame.FIN, d.asked, 1000))
			d.answer("welcome", "")
		}, ReasonLength, true},
		{"the secondary closes after the same response", sessions, func(d *dialogue) {
			d.agree("ok", "ok")
			d.secondary(d.s.data(d.sent, nil, frame.FIN, d.asked, 1000))
			silence("", "", time.Minute)(d)
		}, ReasonSilencePrimary, true},
		{"the secondary resets", sessions, func(d *dialogue) {
			d.secondary(d.s.data(d.sent, nil, frame.RST, d.asked, 0))
			silence("welcome", "", soon)(d)
		}, ReasonFlags, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := &dialogue{}
			d.world, d.p, d.s = tolerant(t, c.service.rules...)
			d.agree(c.service.mine, c.service.theirs)
			d.ask()
			c.then(d)
			d.settle()
			if got := d.final(); got.Reason != c.reason {
				t.Fatalf("got %s, want the reason %v", showDivergence(got), c.reason)
			}
			checkBlame(t, d.world, c.counts)
		})
	}
}

// checkBlame checks the counters and every report of the only divergence.
func checkBlame(t *testing.T, w *world, counts bool) {
	t.Helper()
	var followed, want uint64
	for _, rule := range w.e.Tolerances() {
		followed += rule.Followed
	}
	if counts {
		want = 1
	}
	if followed != want {
		t.Errorf("%d divergences count against a rule, want %d", followed, want)
	}
	for _, d := range w.diverged {
		if (d.Rule != "") != counts {
			t.Errorf("the divergence names the rule %q", d.Rule)
		}
	}
}

func TestWhichDatagramsCountAgainstRule(t *testing.T) {
	for _, c := range []struct {
		name   string
		pairs  [2][2]string // the rule hides the difference of the first pair
		counts bool
	}{
		{"a longer duration", [2][2]string{{"value=0.1", "value=0.2"}, {"value=9.9", "value=10.0"}}, false},
		{"a lag behind a duration", [2][2]string{{"value=0.1", "value=0.2"}, {"value=0.1", ""}}, false},
		{"other words behind a duration", [2][2]string{{"value=0.1", "value=0.2"}, {"welcome", "refused"}}, true},
		{"a shorter response behind an identifier", [2][2]string{{"value=abc", "value=xyz"}, {"welcome", "no"}}, true},
		{"silence behind an identifier", [2][2]string{{"value=abc", "value=xyz"}, {"welcome", ""}}, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			vm, client := frametest.A("192.0.2.10:5000"), frametest.A("198.51.100.7:1000")
			rule := Tolerance{Name: "value", Kind: frame.KindUDP, Port: 5000, Pattern: regexp.MustCompile(`value=(\S+)`)}
			w := protected(t, Config{Tolerances: []Tolerance{rule}})
			w.oracle.off = true
			for _, pair := range c.pairs {
				w.primary(frametest.UDP(frametest.Link{}, vm, client, []byte(pair[0]), false))
				if pair[1] != "" {
					w.secondary(frametest.UDP(frametest.Link{}, vm, client, []byte(pair[1]), false))
				}
				w.settle()
			}
			w.tick(defaultHold + time.Millisecond)
			w.settle()
			w.final()
			checkBlame(t, w, c.counts)
		})
	}
}
