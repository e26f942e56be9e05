package stories

import (
	"bytes"
	crand "crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"
	"time"

	"colod/cmd/internal/test/stories/imagetool"
	"colod/internal/certs"
	"colod/internal/test/must"
	"colod/internal/test/need"
)

// standInSite is a site whose hosts are processes of the test binary, on the loopback device.
type standInSite struct {
	t     *testing.T
	dir   string
	hosts map[string]*process
}

type process struct {
	cmd     *exec.Cmd
	orders  *json.Encoder
	answers *json.Decoder
}

const configFormat = `node: %[1]s
listen: %[2]s
tls: {ca: ../ca.pem, cert: node.pem, key: node.key}
state_dir: %[3]s/%[1]s/fs/state
run_dir: %[3]s/%[1]s/r
heartbeat: {interval: 400ms, timeout: 2s}
arbiter: {file: {path: %[3]s/cable}}
pairs:
  - name: g
    nodes: [{name: a, address: %[4]q}, {name: b, address: %[5]q}]
    network: {bridge: br0, tap: vm0, mac: "52:54:00:12:34:56"}
    vm: {memory: 64M, grace: 10s}
    state: {encryption: plain}
    disks:
      - {path: %[3]s/%[1]s/fs/disk.raw, format: raw, size: %[6]dM}
`

// deviceSize has room for markers behind the seal, and for data outside the activity log.
const deviceSize = 8 << 20

func (s *standInSite) MakeDevice() string { return need.Device(s.t, deviceSize) }

func newStandInSite(t *testing.T) *standInSite { return newSiteWith(t, false) }

func newSiteWith(t *testing.T, hasDevices bool) *standInSite {
	size := 1 << 20
	if hasDevices {
		size = deviceSize
	}
	dir, err := os.MkdirTemp(scratch, "")
	must.OK(t, err)
	s := &standInSite{t, dir, map[string]*process{}}
	t.Cleanup(s.close)
	ca, err := certs.NewAuthority("stories", 1000*24*time.Hour)
	must.OK(t, err)
	must.OK(t, errors.Join(ca.Save(dir+"/ca.pem", dir+"/ca.key"), os.Mkdir(s.Dir(Witness), 0o700)))
	must.OK(t, os.MkdirAll(filepath.Join(dir, deadWitness, "identity"), 0o700))
	s.SwitchOn(Witness)
	ip := fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(250), rand.IntN(256), 1+rand.IntN(250)) // of its own, so the ports are free
	address := map[string]string{"a": ip + ":9701", "b": ip + ":9702"}
	for _, host := range Hosts {
		id, err := ca.Issue(host, 999*24*time.Hour)
		must.OK(t, err)
		text := fmt.Appendf(nil, configFormat, host, address[host], dir, address["a"], address["b"], size>>20)
		must.OK(t, errors.Join(os.MkdirAll(storage(s, host), 0o700), id.Save(s.Dir(host)+"/node.pem", s.Dir(host)+"/node.key"), os.WriteFile(s.Dir(host)+"/colod.yaml", text, 0o600)))
		if hasDevices {
			must.OK(t, os.Symlink(s.MakeDevice(), filepath.Join(storage(s, host), firstImage)))
		}
	}
	image := filepath.Join(storage(s, "a"), firstImage)
	if must.OK(t, os.WriteFile(image, []byte("label"), 0o600)); !hasDevices {
		must.OK(t, os.Truncate(image, 1<<20))
	}
	s.SwitchOn("a")
	s.SwitchOn("b")
	return s
}

var crashed = regexp.MustCompile(`(?m)^(panic: |fatal error: |WARNING: DATA RACE)|` + unknownToStandIn)

func (s *standInSite) close() {
	for _, host := range Hosts {
		s.CutPower(host)
		log, _ := os.ReadFile(s.Dir(host) + "/colod.log") // the host may never have started
		if at := crashed.FindIndex(log); at != nil {
			s.t.Errorf("CRASH of host %s: %.4000s", host, log[at[0]:])
		}
		if os.Getenv(stepsVariable) != "" {
			s.t.Logf("log of host %s:\n%s", host, bytes.ReplaceAll(log, []byte(s.dir), nil))
		}
	}
	must.OK(s.t, os.RemoveAll(s.dir))
}

func (s *standInSite) VM() string                { return "g" }
func (s *standInSite) Dir(machine string) string { return filepath.Join(s.dir, machine) }

// deadWitness is a directory that colod can open. Every request fails there, because its identity
// cannot be read.
const deadWitness = "dead"

// plugWitness makes the link by which the hosts reach the witness lead to a directory.
func (s *standInSite) plugWitness(to string) {
	must.OK(s.t, errors.Join(os.Symlink(to, s.dir+"/new"), os.Rename(s.dir+"/new", s.dir+"/cable")))
}

func (s *standInSite) SwitchOn(machine string) {
	if machine == Witness {
		s.plugWitness(Witness)
		return
	}
	run := s.Dir(machine) + "/r"
	must.OK(s.t, errors.Join(os.RemoveAll(run), os.Mkdir(run, 0o700), os.WriteFile(run+"/boot_id", []byte(crand.Text()), 0o600)))
	log, err := os.OpenFile(s.Dir(machine)+"/colod.log", os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	must.OK(s.t, err)
	defer log.Close()
	cmd := exec.Command("/proc/self/exe")
	cmd.Env = []string{hostVariable + "=" + s.Dir(machine), imagetool.Socket + "=" + run + "/qemu-img", "PATH=" + scratch, "TMPDIR=" + run}
	cmd.Env = append(cmd.Env, "GOMAXPROCS=1", "GOGC=400", "GODEBUG=tlsmlkem=0", "GORACE=atexit_sleep_ms=0") // all of them save time
	cmd.Stderr, cmd.SysProcAttr = log, &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	if os.Geteuid() != 0 {
		cmd.SysProcAttr.Cloneflags = syscall.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Geteuid(), Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}}
	}
	in, err := cmd.StdinPipe()
	must.OK(s.t, err)
	out, err := cmd.StdoutPipe()
	must.OK(s.t, errors.Join(err, cmd.Start()))
	s.hosts[machine] = &process{cmd, json.NewEncoder(in), json.NewDecoder(out)}
	s.readAnswer(machine) // colod is ready, or refuses to start
}

func (s *standInSite) CutPower(machine string) {
	if machine == Witness {
		s.plugWitness(deadWitness)
	} else if p := s.hosts[machine]; p != nil {
		p.cmd.Process.Kill()
		p.cmd.Wait()
		delete(s.hosts, machine)
		time.Sleep(20 * time.Millisecond) // no host boots within the clock tick of its last write
	}
}

func (s *standInSite) ShutDown(host string) {
	s.ask(host, order{What: "halt"})
	s.readAnswer(host) // until its end
	s.CutPower(host)
}

// readAnswer returns nil if the host has ended. One that hangs is killed.
func (s *standInSite) readAnswer(host string) (answer []string) {
	p := s.hosts[host]
	defer time.AfterFunc(patience, func() { p.cmd.Process.Signal(syscall.SIGABRT); s.t.Errorf("host %s HANGS", host) }).Stop()
	p.answers.Decode(&answer)
	return answer
}

func (s *standInSite) ask(host string, o order) []string {
	if s.hosts[host].orders.Encode(o) != nil {
		return nil
	}
	return s.readAnswer(host)
}

func (s *standInSite) ListImages(host string) []string { return s.ask(host, order{What: "images"}) }

func (s *standInSite) Write(host string, n int, markers []string) bool {
	return s.ask(host, order{"write", n, markers}) != nil
}

func (s *standInSite) Cache(host string, n int, marker string) {
	s.ask(host, order{"cache", n, []string{marker}})
}
