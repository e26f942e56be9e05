package coordinator

import (
	"context"
	"fmt"
	"math"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"colod/compare"
	"colod/coordinator/health/timeline"
	"colod/coordinator/host/platformtest"
	"colod/coordinator/server/web"
	"colod/internal/frame"
	"colod/internal/test/browser"
	"colod/internal/test/must"
	"colod/internal/util/loghist"
	"colod/proxy"
)

// busy is a data path with traffic: some thousand frames a second.
func busy(d *platformtest.DataPath) {
	began := time.Now()
	delay, hold := new(loghist.Hist), new(loghist.Hist)
	was := began
	d.Count(func(s *proxy.Stats) {
		now := time.Now()
		sec := now.Sub(began).Seconds()
		for i := range int(now.Sub(was).Seconds() * 300) {
			w := time.Duration((180 + 60*math.Sin(sec/5) + float64(i%17)*4) * float64(time.Microsecond))
			hold.Add(w)
			if i%50 == 0 {
				w *= 40
			}
			delay.Add(w)
		}
		was = now
		frames := uint64(sec * (3000 + 800*math.Sin(sec/9)))
		s.ReleasedFrames, s.ReleasedBytes, s.Agreed, s.Covered = frames, frames*900, frames*97/100, frames*3/100
		s.LinkIn, s.LinkOut, s.Mirrored = uint64(sec*180e3), uint64(sec*420e3), frames/2
		s.Held, s.Budget, s.Mode = int(sec)%7, 5*time.Millisecond, "steal"
		dc, hc := *delay, *hold
		s.Delay, s.Hold = &dc, &hc
		s.HoldP50, s.HoldP99 = delay.Quantile(0.5), delay.Quantile(0.99)
	})
}

// diverge tells the driver of differences, as a data path does.
func diverge(d *platformtest.DataPath, id uint32) {
	key := frame.FlowKey{Kind: frame.KindTCP, Guest: netip.MustParseAddr("192.0.2.10").As16(), Peer: netip.MustParseAddr("192.0.2.1").As16(), GuestPort: 80, PeerPort: 43210}
	reasons := []compare.Reason{compare.ReasonPayload, compare.ReasonPayload, compare.ReasonPayload, compare.ReasonLength, compare.ReasonSilenceSecondary}
	const before, after = "HTTP/1.1 200 OK\r\n\r\n<footer>Page rendered in 0.01", " seconds</footer><img src=x onerror=alert(1)>\x1b[2J"
	d.Tell(proxy.Diverged{
		Around: len(before), PrimaryAround: []byte(before + "2345" + after), SecondaryAround: []byte(before + "7311" + after),
		ID: id, Reason: reasons[int(id)%len(reasons)], Key: key, Exact: true, Position: uint64(id) * 137,
		Primary: []byte("Date: Sat, 21 Nov 2026 12:00:01 GMT"), Secondary: []byte("Date: Sat, 21 Nov 2026 12:00:02 GMT"), Detail: "<img src=x onerror=alert(1)>"})
}

// divergeInIMAP reports a difference that a tolerance would hide.
func divergeInIMAP(d *platformtest.DataPath, id uint32) {
	key := frame.FlowKey{Kind: frame.KindTCP, Guest: netip.MustParseAddr("192.0.2.10").As16(), Peer: netip.MustParseAddr("192.0.2.1").As16(), GuestPort: 143, PeerPort: 43211}
	const before, after = "A7 OK Fetch completed (0.0", " + 0.000 secs).\r\n"
	d.Tell(proxy.Diverged{
		Around: len(before), PrimaryAround: []byte(before + "15" + after), SecondaryAround: []byte(before + "23" + after),
		ID: id, Reason: compare.ReasonPayload, Key: key, Exact: true, Position: uint64(len(before)),
		Offset: len(before), Len: uint32(len(before + "15" + after))})
}

// TestPageInChromium drives the page: sign in, live values, a failover as
// it happens, an operation, and hostile words; no error, no foreign host.
// With COLOD_PICTURES it leaves pictures in that directory.
func TestPageInChromium(t *testing.T) {
	browser.Need(t)
	p := newTestPair(t)
	readToken, readLine, err := web.NewToken("viewer", web.Read)
	must.OK(t, err)
	opToken, opLine, err := web.NewToken("operator", web.Operate)
	must.OK(t, err)
	tokens := filepath.Join(p.Dir, "tokens")
	must.OK(t, os.WriteFile(tokens, []byte(readLine+"\n"+opLine+"\n"), 0o600))
	address := platformtest.FreeAddr(t)
	p.EntryYAML = fmt.Sprintf("api: {listen: %q, tokens: %q}\n", address, tokens)
	a := p.start("a")
	otherAddress := platformtest.FreeAddr(t)
	p.EntryYAML = fmt.Sprintf("api: {listen: %q, tokens: %q}\n", otherAddress, tokens)
	p.start("b")
	p.protected("a", "b")
	busy(a.plat.DataPath())
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	overviews, err := filepath.Abs("health/testdata/overviews.json")
	must.OK(t, err)
	err = browser.Run(ctx, browser.Script{
		Name: "page.mjs", Log: func(s string) { t.Log(s) },
		Env: []string{"COLOD_URL=https://" + address + "/", "COLOD_OTHER_URL=https://" + otherAddress + "/", "COLOD_OVERVIEWS=" + overviews, "COLOD_READ=" + readToken, "COLOD_OPERATE=" + opToken},
		Answers: browser.Answers{
			"diverge": func(n string) (string, error) {
				last, err := strconv.ParseUint(n, 10, 32)
				for id := range uint32(last) {
					diverge(a.plat.DataPath(), id+1)
				}
				return "", err
			},
			"diverge in IMAP": func(string) (string, error) {
				for id := range uint32(2) {
					divergeInIMAP(a.plat.DataPath(), 100+id)
				}
				return "", nil
			},
			"fail a backup": func(why string) (string, error) {
				a.daemon.timeline.Record(time.Now(), timeline.Fact{Kind: timeline.BackupFailed, VM: "g", Host: "a", Detail: why})
				return "", nil
			},
			"take state_dir away": func(string) (string, error) { return "", os.Rename(a.cfg.StateDir, a.cfg.StateDir+".away") },
			"give state_dir back": func(string) (string, error) { return "", os.Rename(a.cfg.StateDir+".away", a.cfg.StateDir) },
			"protected": func(string) (string, error) {
				p.awaitState("a", "protected", "speaker")
				return "", nil
			},
			"fail": func(reason string) (string, error) {
				p.QEMU("a").Die(reason)
				return "", nil
			},
			"protected again": func(string) (string, error) {
				p.protected("b", "a")
				return "", nil
			},
			"stop": func(string) (string, error) {
				a.stop(t)
				return "", nil
			},
		},
	})
	if err != nil {
		t.Errorf("%v; log:\n%s", err, a.log)
	}
}
