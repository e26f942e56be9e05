package e2e

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"colod/deploy/lab"
	"colod/internal/test/need"
	"colod/qmp/qmptest"
)

// program is the colod binary under test, which needLab builds.
var program string

// long tells whether campaigns run in full.
var long = os.Getenv("COLOD_LONG") != ""

// shippedTimeout is colod's default for heartbeat.timeout.
const shippedTimeout = 250 * time.Millisecond

// heartbeatTimeout is that of every lab that names none. With colod's default, a host of the lab
// that gets no processor for a moment counts as lost, and the roles change in the middle of a
// test. Only campaigns keep the default, because they measure takeovers and run alone.
var heartbeatTimeout = func() time.Duration {
	if long {
		return shippedTimeout
	}
	return 2 * time.Second
}()

// rounds chooses the length of a campaign. COLOD_ROUNDS shortens a full one.
func rounds(few, full int) int {
	if !long {
		return few
	}
	if n, err := strconv.Atoi(os.Getenv("COLOD_ROUNDS")); err == nil && n > 0 {
		return min(n, full)
	}
	return full
}

// seed makes the random instants repeatable: COLOD_SEED sets it.
var seed = func() uint64 {
	if s := os.Getenv("COLOD_SEED"); s != "" {
		var n uint64
		fmt.Sscan(s, &n)
		return n
	}
	return rand.Uint64()
}()

func TestMain(m *testing.M) {
	if run, err := strconv.Atoi(os.Getenv(sweeperEnv)); err == nil {
		runSweeper(run)
		return
	}
	os.Exit(mainTest(m))
}

func mainTest(m *testing.M) int {
	env := os.Environ() // without Tidy's directory, whose users it kills
	defer qmptest.Tidy()()
	endSweeper, err := startSweeper(env)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer endSweeper()
	program = cmp.Or(os.Getenv("COLOD_PROGRAM"), filepath.Join(os.TempDir(), "bin", "colod"))
	beginLanes()
	fmt.Printf("seed %d (COLOD_SEED), program %s, %d labs at once (-parallel)\n", seed, program, cap(lanes))
	sweepLabs(func(pid int) bool { return syscall.Kill(pid, 0) == syscall.ESRCH }) // whose sweeper was killed too
	code := m.Run()
	shared.down()
	for _, name := range used.all() {
		if left := lab.Leaks(name); len(left) > 0 {
			fmt.Fprintf(os.Stderr, "left of lab %s: %s\n", name, strings.Join(left, "; "))
			code = 1
		}
	}
	return code
}

var buildProgram = sync.OnceValues(func() ([]byte, error) {
	if os.Getenv("COLOD_PROGRAM") != "" {
		return nil, nil
	}
	build := exec.Command("go", "build", "-trimpath", "-buildvcs=false", "-ldflags", "-s -w", "-o", filepath.Dir(program)+"/", "colod/cmd/colod", "colod/cmd/colod-capture")
	build.Env = append(os.Environ(), "CGO_ENABLED=0", "GOGC=400")
	return build.CombinedOutput()
})

// needLab is the beginning of each test with real VMs.
func needLab(t *testing.T) {
	t.Helper()
	need.Root(t)
	need.QEMU(t)
	need.Programs(t, "apt-get", "ip", "cc", "ssh", "etcd")
	// Go's default of ten minutes would end the whole package in the middle of a lab.
	isUnaware := flag.Lookup("test.timeout").Value.String() == "10m0s" && flag.Lookup("test.run").Value.String() == ""
	need.That(t, !isUnaware, "more than Go's ten minutes: run make e2e, or give -run or -timeout")
	if out, err := buildProgram(); err != nil {
		t.Fatalf("build colod: %v\n%s", err, out)
	}
}

// names is a list that several goroutines use.
type names struct {
	mu   sync.Mutex
	list []string
}

func (n *names) add(name string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.list = append(n.list, name)
}

func (n *names) all() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.list)
}

// used are the names of all labs of this run.
var used names

// labName returns a name that no other run uses. A name has at most 15 characters, and the largest
// process number takes five, so only the first eight of what count.
func labName(what string) string {
	name := fmt.Sprintf("t%s-%.8s", strconv.FormatInt(int64(os.Getpid()), 36), what)
	used.add(name)
	return name
}

// up makes a lab that ends with the test.
func up(t *testing.T, what string, opt lab.Options) *lab.Lab {
	t.Helper()
	opt.Name, opt.Program, opt.Timeout = labName(what), program, cmp.Or(opt.Timeout, heartbeatTimeout)
	var said progress
	opt.Progress = said.note
	start := time.Now()
	l, err := lab.Up(t.Context(), opt)
	if err != nil {
		t.Fatalf("%v\n%s", err, said.show())
	}
	t.Logf("lab %s is up after %.1f s", l.Name, time.Since(start).Seconds())
	t.Cleanup(func() {
		if err := l.Down(context.Background()); err != nil {
			t.Error(err)
		}
		if left := lab.Leaks(l.Name); len(left) > 0 {
			t.Errorf("left of lab %s: %s", l.Name, strings.Join(left, "; "))
		}
	})
	return l
}

// sharedLab is one protected VM that many tests use one after the other: each
// leaves it protected, or takes it down.
type sharedLab struct {
	progress
	lab  *lab.Lab
	user string // the test that had it last
}

// sharedOptions are what the shared lab is made of: what a careful operator
// would build.
var sharedOptions = lab.Options{Witness: "etcd", Members: 3, Paths: 2, Quota: 8 << 20}

// progress keeps what a lab says. A lab may outlive the test that made it, so
// nothing is written to a test's log from here.
type progress struct {
	mu   sync.Mutex
	said []string
}

func (p *progress) note(said string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.said = append(p.said[max(0, len(p.said)-200):], time.Now().UTC().Format("15:04:05.000")+"  "+said)
}

// show returns what was said since the last time.
func (p *progress) show() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := strings.Join(p.said, "\n")
	p.said = nil
	return all
}

var shared sharedLab

func (s *sharedLab) down() {
	if s.lab != nil {
		if err := s.lab.Down(context.Background()); err != nil {
			fmt.Fprintln(os.Stderr, err)
		}
		s.lab = nil
	}
}

// protected returns the shared lab in state protected.
func protected(t *testing.T) *lab.Lab {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	defer func() { shared.user = t.Name() }()
	if l := shared.lab; l != nil {
		if err := l.AwaitState(ctx, "protected"); err == nil {
			return l
		} else {
			t.Errorf("%s has left the shared lab unprotected: %v\n%s\n%s", shared.user, err, shared.show(), l.Logs(40))
			shared.down()
		}
	}
	start := time.Now()
	opt := sharedOptions
	opt.Timeout = heartbeatTimeout
	opt.Name, opt.Program, opt.Progress = labName(fmt.Sprint("pair", len(used.all()))), program, shared.note
	l, err := lab.Up(t.Context(), opt)
	if err != nil {
		t.Fatalf("%v\n%s", err, shared.show())
	}
	t.Logf("lab %s is protected after %.1f s\n%s", l.Name, time.Since(start).Seconds(), shared.show())
	shared.lab = l
	return l
}

// giveUpIfFailed ends the shared lab of a test that failed, after showing its logs: what
// follows must not suffer from it.
func giveUpIfFailed(t *testing.T, l *lab.Lab) {
	t.Cleanup(func() {
		if t.Failed() && shared.lab == l {
			t.Logf("%s\nlogs of the nodes:\n%s", shared.show(), l.Logs(60))
			shared.down()
		}
	})
}

// figures are measured values of one kind.
type figures []float64

func (f figures) quantile(q float64) float64 {
	if len(f) == 0 {
		return 0
	}
	s := slices.Sorted(slices.Values(f))
	return s[min(len(s)-1, int(q*float64(len(s))))]
}

func (f figures) String() string {
	return fmt.Sprintf("n=%d median %.1f p90 %.1f p99 %.1f max %.1f", len(f), f.quantile(0.5), f.quantile(0.9), f.quantile(0.99), f.quantile(1))
}
