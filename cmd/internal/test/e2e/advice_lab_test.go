package e2e

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"colod/deploy/lab"
	"colod/deploy/lab/workload/client"
	"colod/deploy/lab/workload/image"
	"colod/internal/test/must"
)

const (
	// longHold keeps a busy machine from adding reports of a secondary that lags.
	longHold = 3 * time.Second
	// enoughReports of each kind are provoked, so that a stray divergence decides nothing.
	enoughReports = 6
	// provokeLimit bounds the time for that.
	provokeLimit = 3 * time.Minute
)

// adviceLab is a lab with a protected VM in which advice is followed. Its field began is the start
// of the present case.
type adviceLab struct {
	reportLab
	shell []string // runs a script with the clients' programs
}

// tally counts divergences by their kind.
type tally map[string]uint64

func (c tally) sum() (n uint64) {
	for _, count := range c {
		n += count
	}
	return n
}

func (c tally) hasEach(kinds []string, least uint64) bool {
	return !slices.ContainsFunc(kinds, func(kind string) bool { return c[kind] < least })
}

func (a *adviceLab) runCases(cases []adviceCase) {
	parent := a.t
	for _, c := range cases {
		parent.Run(strings.Join(c.kinds, ","), func(t *testing.T) {
			a.t, a.began = t, time.Now()
			a.runCase(c)
		})
	}
}

// runCase repeats the work until there are enough reports. Each remedy then gets as many rounds.
func (a *adviceLab) runCase(c adviceCase) {
	t := a.t
	c.before.name = "before"
	before, n := a.provoke(c.before, c.kinds, enoughReports)
	for _, remedy := range c.remedies {
		var after tally
		if remedy.shows != nil {
			after, _ = a.provoke(remedy, remedy.shows, 1)
		} else {
			after, _ = a.measure(remedy, func(rounds int, _ tally) bool { return rounds == n })
			// All kinds count, because a remedy that only changes the name of the cause does not
			// help.
			if 2*after.sum() > before.sum() {
				t.Errorf("%s: %d divergences after %d, want at most half", remedy.name, after.sum(), before.sum())
			}
		}
		for _, kind := range c.kinds {
			if 2*after[kind] > before[kind] {
				t.Errorf("%s: %d reports of %s after %d, want at most half", remedy.name, after[kind], kind, before[kind])
			}
		}
	}
}

// provoke repeats a trial until each of the kinds has at least so many reports.
func (a *adviceLab) provoke(tr trial, kinds []string, least uint64) (got tally, rounds int) {
	end := time.Now().Add(provokeLimit)
	got, rounds = a.measure(tr, func(_ int, got tally) bool { return got.hasEach(kinds, least) || time.Now().After(end) })
	if !got.hasEach(kinds, least) {
		a.t.Errorf("%s: want %d reports of each of %v", tr.name, least, kinds)
	}
	return got, rounds
}

// measure runs rounds of a trial until done reports true, and counts their divergences.
func (a *adviceLab) measure(tr trial, done func(rounds int, got tally) bool) (got tally, rounds int) {
	t := a.t
	if tr.prepare != nil {
		tr.prepare(a)
	}
	generation, began := a.protected().Generation, time.Now()
	start := a.countDivergences()
	for rounds == 0 || !done(rounds, got) {
		a.runScript(tr.work, tr.starve)
		rounds++
		got = grown(start, a.countDivergences())
	}
	if st := status(t, a.Lab); st.Generation != generation || !st.Protected() { // an unprotected VM never diverges
		t.Fatalf("%s: the protection was interrupted: %s, %s\n%s", tr.name, st.State, st.Reason, a.Logs(30))
	}
	t.Logf("%s: %d divergences in %d rounds and %.0f s: %v", tr.name, got.sum(), rounds, time.Since(began).Seconds(), got)
	return got, rounds
}

// countDivergences makes the copies equal, and returns all divergences so far when their reports
// are written.
func (a *adviceLab) countDivergences() tally {
	must.OK(a.t, a.Checkpoint(a.t.Context()))
	c, st := a.primary()
	for end := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		stats, err := c.ReportStats(a.t.Context(), st.Pair)
		must.OK(a.t, err)
		all := tally{"without a report": tally(stats.Reports.LeftOut).sum()}
		maps.Copy(all, stats.Reports.ByCause)
		if all.sum() >= stats.Reports.Found {
			return all
		}
		if time.Now().After(end) {
			a.t.Fatalf("reports are not written: %+v", stats.Reports)
		}
	}
}

// runScript runs clients in an empty directory. For starve, see trial.
func (a *adviceLab) runScript(script string, starve time.Duration) {
	t := a.t
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	const inEmptyDir = `set -eu -o pipefail; dir=$(mktemp -d); trap 'rm -r "$dir"' EXIT; cd "$dir"`
	cmd := a.Command(ctx, lab.Client, append(slices.Clone(a.shell), "bash", "-c", inEmptyDir+clientPrelude+script)...)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &out, &out, time.Second
	if starve > 0 {
		st, began := status(t, a.Lab), time.Now()
		vm, err := a.FindQEMU(other(st.Speaker))
		must.OK(t, err)
		starveProcess(t, vm, cmd, func() bool {
			return time.Since(began) >= starve || status(t, a.Lab).Divergences.Count > st.Divergences.Count
		})
	} else if err := cmd.Run(); cmd.ProcessState == nil {
		t.Fatal(err)
	}
	if !cmd.ProcessState.Success() {
		t.Fatalf("%s: %v: %s\n%s", script, cmd.ProcessState, tail(out.String(), 20), a.Logs(15))
	}
}

// restartDaemons lets both hosts read their configuration.
func (a *adviceLab) restartDaemons() {
	primary := a.protected().Speaker
	for _, host := range []string{other(primary), primary} {
		fault(a.t, a.Lab, lab.RestartColod, host)
	}
}

func (a *adviceLab) setHold(least time.Duration) {
	must.OK(a.t, a.SetHold(least))
	a.restartDaemons()
}

// tolerateSuggested configures some rules, and those that colod report suggest prints for the
// present case.
func (a *adviceLab) tolerateSuggested(rules ...string) {
	st := status(a.t, a.Lab)
	out := runProgram(a.t, program, "report", "suggest", st.Pair, "--since", a.began.UTC().Format(time.RFC3339Nano),
		"--socket", a.Socket(st.Speaker))
	for line := range strings.Lines(out) {
		if rule, ok := strings.CutPrefix(strings.TrimSpace(line), "- "); ok {
			rules = append(rules, rule)
		}
	}
	a.t.Logf("tolerances: %s", rules)
	must.OK(a.t, a.SetTolerances(rules...))
	a.restartDaemons()
}

func runProgram(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), name, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s %s: %v: %s", name, strings.Join(args, " "), err, out)
	}
	return string(out)
}

// startAdviceLab also starts the proxy that ends TLS in front of the VM.
func startAdviceLab(t *testing.T, name string, opt lab.Options, shell ...string) *adviceLab {
	// Without Unaided, a Hold of 0 would not be colod's default. The timeout of heartbeats is for a
	// busy machine.
	opt.Hold, opt.Unaided, opt.Timeout = longHold, true, 3*time.Second
	a := &adviceLab{reportLab{t: t, Lab: up(t, name, opt)}, shell}
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: image.IPv4})
	proxy.Transport = &http.Transport{DialContext: (&clientDialer{l: a.Lab}).DialContext, MaxIdleConnsPerHost: 8}
	front := &httptest.Server{Listener: a.listen("127.0.0.1:8443"), Config: &http.Server{Handler: proxy}}
	front.StartTLS()
	t.Cleanup(front.Close)
	return a
}

// listen opens a port of the client's host.
func (a *adviceLab) listen(address string) (l net.Listener) {
	must.OK(a.t, a.In(lab.Client, func() (err error) {
		l, err = net.Listen("tcp", address)
		return err
	}))
	a.t.Cleanup(func() { l.Close() })
	return l
}

// startSmallForAdvice gives the lab's VM a web application, and an echo server and a name server
// on the client's host.
func startSmallForAdvice(t *testing.T) *adviceLab {
	a := startAdviceLab(t, "adv", lab.Options{})
	a.shell = []string{"env", "SSH_ARGS=" + strings.Join(client.SSHArgs(a.SSHKey(), a.KnownHosts()), " ")}
	go serveEcho(a.listen(lab.ClientIPv4 + ":7"))
	var names net.PacketConn
	must.OK(t, a.In(lab.Client, func() (err error) {
		names, err = net.ListenPacket("udp", lab.ClientIPv4+":53")
		return err
	}))
	t.Cleanup(func() { names.Close() })
	go serveNames(names)
	inVM(t, a.Lab, fmt.Sprintf(installApp, lab.ClientIPv4, readFile("testdata/advice-app.sh")))
	return a
}

// installApp takes the address of the name server, and the application.
const installApp = `set -e
echo nameserver %s >/etc/resolv.conf
echo hosts: files dns >/etc/nsswitch.conf
mkdir -p /www/cgi-bin
cat >/www/cgi-bin/app <<'END'
%s
END
chmod +x /www/cgi-bin/app
busybox httpd -p 8080 -h /www`

func serveEcho(l net.Listener) {
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		go func() {
			defer c.Close()
			_, _ = io.Copy(c, c) // the VM's client notices a failure
		}()
	}
}

// serveNames answers that each name has the address 127.0.0.1, and no other records (RFC 1035
// section 4.1).
func serveNames(c net.PacketConn) {
	const headerLen, typeA = 12, 1
	buf := make([]byte, 512)
	for {
		n, from, err := c.ReadFrom(buf)
		if err != nil || n < headerLen {
			return
		}
		message := buf[:n]
		message[2], message[3] = 0x81, 0x80 // a response without an error
		if binary.BigEndian.Uint16(message[n-4:]) == typeA {
			message[7] = 1 // one answer: the question's name, type A, class IN, 60 s, 4 bytes
			message = append(message, 0xc0, headerLen, 0, typeA, 0, 1, 0, 0, 0, 60, 0, 4, 127, 0, 0, 1)
		}
		_, _ = c.WriteTo(message, from) // the VM's resolver notices a failure
	}
}

// startDebianForAdvice boots a copy of the services' disk with another init program. The clients
// are those of that disk. more are commands for debugfs in /usr/sbin.
func startDebianForAdvice(t *testing.T, more ...string) *adviceLab {
	dir, disk := ordinaryDisk(t, "services"), filepath.Join(t.TempDir(), "disk.raw")
	runProgram(t, "qemu-img", "convert", "-O", "raw", filepath.Join(dir, "disk.qcow2"), disk)
	edits := filepath.Join(t.TempDir(), "edits")
	must.OK(t, os.WriteFile(edits, []byte("cd /usr/sbin\nrm init\nwrite testdata/advice-init.sh init\nsif init mode 0100755\n"+strings.Join(more, "\n")), 0o644))
	sector, err := strconv.Atoi(strings.TrimSpace(runProgram(t, "partx", "--noheadings", "--output", "START", "--nr", "1", disk)))
	must.OK(t, err)
	runProgram(t, "debugfs", "-w", "-f", edits, fmt.Sprintf("%s?offset=%d", disk, sector*512))
	a := startAdviceLab(t, "advdeb", lab.Options{Own: &lab.Own{Image: disk}, Memory: "512M"},
		"chroot", filepath.Join(dir, "root"), "env", "-i", "PATH=/usr/sbin:/usr/bin", "HOME=/root",
		"PGHOST="+image.IPv4, "PGUSER=postgres", "PGDATABASE=postgres", "PGPASSWORD=app", "PGSSLMODE=disable")
	a.runScript(prepareDebianClients, 0)
	return a
}

// prepareDebianClients waits for the server that starts last, and makes the clients' ends of the
// tunnels. They end with the lab.
const prepareDebianClients = `
until get $guest/page 2>/dev/null; do sleep 0.2; done
psql --command "CREATE ROLE app LOGIN PASSWORD 'app'"
ip link add vxlan0 up type vxlan id 1 remote $guest dstport 4789
ip address add 198.18.0.1/24 dev vxlan0
rm -f /run/wireguard/advice.sock
setsid --fork wireguard-go --foreground advice >/dev/null 2>&1 </dev/null
until wg setconf advice /etc/wireguard/client.conf 2>/dev/null; do sleep 0.1; done
ip address add 203.0.113.1/24 dev advice
ip link set advice up
`
