package report

import (
	"strings"
	"testing"

	"colod/internal/test/must"
)

const footerPage = "HTTP/1.1 200 OK\r\n\r\n<html>\n<footer>The load is 0.01«2345|7311» now</footer>\n</html>"

// series is a number of equal divergences, one per second.
type series struct {
	n      int
	flow   Flow
	waitMS int64 // of a frame that the secondary has not sent. With 0, footerPage differs.
}

// makeSeries returns the reports of a protection that has seen so many checkpoints before.
func makeSeries(epoch uint32, parts ...series) (all []*Report) {
	for _, p := range parts {
		for range p.n {
			r := sample(len(all))
			r.Number, r.Epoch, r.Flow = uint64(len(all)+1), epoch+uint32(len(all)), p.flow
			if v := makeDivergence(footerPage, 80); p.waitMS == 0 {
				r.Bytes = cutAround(v.PrimaryAround, v.SecondaryAround, v.Around, 256)
			} else {
				r.Reason, r.Bytes, r.Position, r.Timing.HeldUS = "silence-secondary", nil, Position{}, 1000*p.waitMS
			}
			r.Cause = Classify(r.evidence())
			all = append(all, r)
		}
	}
	return all
}

// TestLeadIsWhatCostsWhileServing: a few slow frames of the boot and of a login do not lead, but
// slow frames do that clients of the service wait for.
func TestLeadIsWhatCostsWhileServing(t *testing.T) {
	const data, lag = "data (likely)", "the secondary lags (likely)"
	web, ssh, database := tcpFlow(80), tcpFlow(22), outgoing("tcp", 5432)
	pages, dhcp := series{32, web, 0}, Flow{Kind: "udp", GuestPort: 68, PeerPort: 67, Service: "dhcp"}
	for name, c := range map[string]struct {
		epoch uint32
		parts []series
		want  string
	}{
		"a boot and a login":          {1, []series{{3, outgoing("tcp", 80), 900}, {2, ssh, 900}, pages}, data},
		"the first requests are slow": {1, []series{{5, web, 900}, pages}, data},
		"a later login and a lease":   {5000, []series{pages, {20, ssh, 900}, {3, dhcp, 900}, {3, Flow{Kind: "nd"}, 900}}, data},
		"clients wait":                {1, []series{pages, {5, web, 900}}, lag},
		"its database waits":          {1, []series{pages, {5, database, 900}}, lag},
		"long after the boot":         {5000, []series{{5, web, 900}, pages}, lag},
		"a boot does not last":        {1, []series{{400, database, 900}, pages}, lag},
		"ssh is the service":          {5000, []series{{2, web, 0}, {40, ssh, 900}}, lag},
		"there is only the boot":      {1, []series{{5, database, 900}}, lag},
	} {
		head, rest, page := writeFirstScreen(t, makeSeries(c.epoch, c.parts...))
		_, table, _ := strings.Cut(rest, "EXAMPLE\n")
		_, section, _ := strings.Cut(page, "<section><h2><i class=\"c0\"></i>")
		if !strings.Contains(head, `cause "`+c.want) || !strings.HasPrefix(table, c.want) || !strings.HasPrefix(section, c.want) {
			t.Errorf("%s: want %s first in\n%s%s%.80s", name, c.want, head, rest, section)
		}
	}
}

// TestLeadShowsBytes: the difference is on the first screen. Where it is masked, it is marked, and
// the reader learns how to see it.
func TestLeadShowsBytes(t *testing.T) {
	all := makeSeries(1, series{3, tcpFlow(80), 0})
	head, rest, page := writeFirstScreen(t, all)
	var shown, capture strings.Builder
	must.OK(t, WriteText(&shown, all[0].Conceal()))
	must.OK(t, WritePcapng(&capture, []*Report{all[0].Conceal()}))
	verdict, _, _ := strings.Cut(page, "</div>")
	for text, mark := range map[string]string{head: "^^^^^^", rest: "^^^^^^", shown.String(): "^^^^^^", verdict: "<mark>000000</mark>", capture.String(): "of the payload here"} {
		if !strings.Contains(text, mark) || !strings.Contains(text, "--raw") || strings.Contains(text, "012345") {
			t.Errorf("want masked bytes, %s and --raw in\n%s", mark, text)
		}
	}
	for _, r := range all {
		r.Reveal()
	}
	if head, _, _ = writeFirstScreen(t, all); !strings.Contains(head, "0.012345") || !strings.Contains(head, "0.017311") || strings.Contains(head, "--raw") {
		t.Errorf("revealed:\n%s", head)
	}
	all[2].Bytes = cutAround([]byte("\x00\x01\x02\x03"), []byte("\x00\x01\xfe\x03"), 2, 256)
	if head, _, _ = writeFirstScreen(t, all); !strings.Contains(head, "00 01 02 03") || !strings.Contains(head, "00 01 fe 03") {
		t.Errorf("binary:\n%s", head)
	}
	all = makeSeries(1, series{1, tcpFlow(80), 0})
	PayloadRedact.Report(all[0])
	if head, _, _ = writeFirstScreen(t, all); !strings.Contains(head, "reports.payload") || strings.Contains(head, "--raw") {
		t.Errorf("--raw cannot show what is not stored:\n%s", head)
	}
}
