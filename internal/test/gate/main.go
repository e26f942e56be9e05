// Command gate runs the units of the tests that are due, and signs a release when none is left.
// docs/dev/testing.md describes it, and the Makefile has the units.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
)

// gate tests one commit.
type gate struct {
	dir, only, key, version string // as the flags say
	require                 []string
	all                     bool

	top, commit string
	lock        *os.File
	units       []unit
	receipts    []receipt
}

func main() {
	var g gate
	flag.StringVar(&g.dir, "receipts", "receipts", "directory of the logs")
	flag.BoolVar(&g.all, "all", false, "also run the units that are not due, unless they have passed with this code")
	flag.StringVar(&g.only, "only", "", "run only the units whose whole name matches this regular expression")
	flag.StringVar(&g.key, "key", "", "SSH key that signs the release; without it, none is built")
	flag.StringVar(&g.version, "version", "", "number of the release")
	limit := flag.Duration("for", 1000*time.Hour, "stop after this time, such as 150m; 0 only prints the table")
	require := flag.String("require", "", "what may not be missing, separated by commas: kvm, or all")
	flag.Parse()
	g.require = strings.Fields(strings.ReplaceAll(strings.ToLower(*require), ",", " "))
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	if err := g.run(ctx, time.Now().Add(*limit)); err != nil {
		fmt.Fprintln(os.Stderr, "gate:", err)
		os.Exit(1)
	}
}

func (g *gate) run(ctx context.Context, end time.Time) error {
	if err := g.readCommit(); err != nil {
		return err
	}
	only, err := regexp.Compile("^(" + g.only + ")$")
	isChosen := func(name string) bool { return g.only == "" || only.MatchString(name) }
	if err != nil || !slices.ContainsFunc(g.units, func(u unit) bool { return isChosen(u.name) }) {
		return fmt.Errorf("ONLY=%s matches no unit: make list-units names them", g.only)
	}
	for _, word := range g.require {
		if word != "all" && !slices.ContainsFunc(g.units, func(u unit) bool { return u.needs == word }) {
			return fmt.Errorf("REQUIRE=%s: no unit needs that; there are kvm and all", word)
		}
	}
	if err := g.openReceipts(time.Now().Before(end)); err != nil {
		return err
	}
	limited, cancel := context.WithDeadline(ctx, end)
	defer cancel()
	queue := slices.DeleteFunc(g.queueUnits(), func(u unit) bool { return !isChosen(u.name) })
	for i, u := range queue {
		if limited.Err() == nil && g.canEnd(u, time.Until(end)) {
			fmt.Printf("%s  unit %d of %d: %s\n", time.Now().Format(time.TimeOnly), i+1, len(queue), u.name)
			if err := g.attemptUnit(limited, u); err != nil {
				return err
			}
		}
	}
	rows := slices.DeleteFunc(judgeUnits(g.units, g.receipts, g.require), func(s standing) bool { return g.key == "" && !isChosen(s.Unit) })
	switch counts := printTable(os.Stdout, rows); {
	case counts[failed] > 0:
		return fmt.Errorf("commit %.8s has failed, so nothing is signed; the logs are in %s", g.commit, g.dir)
	case counts[""] > 0, ctx.Err() != nil, g.all && slices.ContainsFunc(rows, func(s standing) bool { return s.isOld }):
		return fmt.Errorf("commit %.8s is not finished; the same command continues", g.commit)
	case g.key == "":
		return nil
	}
	return g.signRelease(rows)
}

func readOutput(cmd *exec.Cmd) (string, error) {
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w", cmd.Args[len(cmd.Args)-1], err)
	}
	return strings.TrimSpace(string(out)), err
}

// readCommit settles which commit is tested, and finds its units.
func (g *gate) readCommit() error {
	head, err := readOutput(exec.Command("git", "rev-parse", "HEAD", "--show-toplevel"))
	if err != nil {
		return err
	}
	g.commit, g.top, _ = strings.Cut(head, "\n")
	changes, errChanges := readOutput(exec.Command("git", "-C", g.top, "status", "--porcelain", "--", ":!"+receiptsFile))
	if changes != "" {
		return errors.New("there are changes that are not committed, and only a commit is tested: see git status")
	}
	tree, errTree := readOutput(exec.Command("git", "ls-tree", "-rz", "--full-tree", g.commit))
	list, errList := readOutput(g.makeCommand("make", "-s", "list-units"))
	if err = errors.Join(errChanges, errTree, errList); err == nil {
		g.units, err = parseUnits(list, tree)
	}
	return err
}

func (g *gate) openReceipts(toRun bool) (err error) {
	if err = os.MkdirAll(g.dir, 0o755); err != nil {
		return err
	}
	if g.lock, err = os.Open(g.dir); err != nil {
		return err
	}
	if toRun && syscall.Flock(int(g.lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != nil {
		return fmt.Errorf("another run uses %s, or is still clearing up; FOR=0 shows how far it is", g.dir)
	}
	g.receipts, err = readReceipts(filepath.Join(g.top, receiptsFile))
	return err
}

// queueUnits returns the units that are due, in the Makefile's order. With -all the others follow, the oldest pass first.
func (g *gate) queueUnits() []unit {
	var due, old []unit
	rows := judgeUnits(g.units, g.receipts, g.require)
	for _, u := range g.units {
		if slices.ContainsFunc(rows, func(s standing) bool { return s.Unit == u.name && s.needsRun }) {
			due = append(due, u)
		} else if g.all && judgeUnit(u, g.receipts).isOld {
			old = append(old, u)
		}
	}
	slices.SortStableFunc(old, func(a, b unit) int {
		return judgeUnit(a, g.receipts).pass.Began.Compare(judgeUnit(b, g.receipts).pass.Began)
	})
	return append(due, old...)
}

// canEnd reports whether a unit is not known to need more time than is left.
func (g *gate) canEnd(u unit, left time.Duration) bool {
	return float64(judgeUnit(u, g.receipts).Seconds) < left.Seconds()
}

func (g *gate) keepReceipt(r receipt) (err error) {
	g.receipts, err = saveReceipt(filepath.Join(g.top, receiptsFile), r)
	return err
}

// attemptUnit returns an error only if it cannot leave a receipt.
func (g *gate) attemptUnit(ctx context.Context, u unit) error {
	began := time.Now()
	r := receipt{Unit: u.name, Commit: g.commit, digests: u.digests, Seed: u.deriveSeed(), Go: runtime.Version(), Processors: runtime.NumCPU(), Began: began.UTC(), Result: stopped}
	log, err := os.Create(filepath.Join(g.dir, r.nameLog()))
	if err = errors.Join(err, g.keepReceipt(r)); err != nil {
		return err
	}
	defer log.Close()
	if u.needs != "" { // a probe that breaks is a failure, and no excuse
		err = g.runWatched(ctx, log, "make", "-s", "probe/"+u.needs)
		text, _ := os.ReadFile(log.Name()) // without it, the unit runs
		if m := missingLine.FindSubmatch(text); m != nil {
			r.Reason = fmt.Sprintf("it needs %s: %s", u.needs, m[1])
		}
	}
	if r.OnlyProbed = err != nil || r.Reason != ""; !r.OnlyProbed {
		err = g.runWatched(ctx, log, "make", u.name, fmt.Sprint("GATE=", r.Seed))
	}
	text, errLog := os.ReadFile(log.Name())
	switch {
	case errLog != nil && err == nil:
		return errLog
	case err == nil && r.Reason != "":
		r.Result = notRun
	case err == nil:
		r.Result = passed
	case ctx.Err() == nil:
		r.Result, r.Reason = failed, nameFailure(string(text))
	}
	installed, _ := exec.Command("qemu-system-x86_64", "--version").Output() // some units need none
	r.readLog(string(text)+"\n"+string(installed), u.kernel && r.Result == passed)
	r.Seconds = int(time.Since(began).Seconds())
	fmt.Printf("          %s after %d s  %s\n", r.Result, r.Seconds, r.Reason)
	return g.keepReceipt(r)
}

// missingLine is how a probe says why this machine cannot run a unit.
var missingLine = regexp.MustCompile(`(?m)^missing: (.+)`)

// signRelease builds the commit in a fresh clone, and copies the result to dist.
func (g *gate) signRelease(rows []standing) error {
	key, err := filepath.Abs(g.key)
	dir, errDir := os.MkdirTemp("", "colod-receipts-")
	if err = errors.Join(err, errDir); err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	receipts := filepath.Join(dir, "receipts.json")
	text, err := json.MarshalIndent(map[string]any{"commit": g.commit, "results": rows, "receipts": g.receipts}, "", "  ")
	if err = errors.Join(err, os.WriteFile(receipts, append(text, '\n'), 0o644)); err != nil {
		return err
	}
	const script = `make build VERSION="$1"; deploy/release.sh "$1" bin/colod dist "$2" "$3"; cp -rT --remove-destination dist "$4"`
	cmd := g.makeCommand("bash", "-ec", script, "sign", g.version, key, receipts, filepath.Join(g.top, "dist"))
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr // the key may have a passphrase
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("build the release: %w", err)
	}
	fmt.Printf("The signed release is in dist. To tag it: git tag v%s %.12s\n", strings.TrimPrefix(g.version, "v"), g.commit)
	return nil
}
