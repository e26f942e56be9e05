package e2e

import (
	"math"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"colod/internal/test/must"
)

// packDjango returns an archive with Debian's Django and a site of it.
func packDjango(t *testing.T) string {
	dir := t.TempDir()
	runProgram(t, "bash", "-ec", `cp testdata/advice-site.py "$0/advice_site.py"; cd "$0"
		apt-get download -q python3-django python3-asgiref python3-sqlparse python3-tz
		for deb in *.deb; do dpkg-deb -x "$deb" .; done
		tar -cf site.tar --exclude='*.po' --exclude=gis --exclude='contrib/*/locale' advice_site.py -C usr/lib/python3/dist-packages .`, dir)
	return filepath.Join(dir, "site.tar")
}

var (
	promisedCommand  = regexp.MustCompile(`This command would have saved (\d+) of \d+ divergences.*\n +(colod set .*)`)
	limitedCommand   = regexp.MustCompile(`This command would have saved at most (\d+) of \d+ divergences.*\n +(colod set .*)`)
	promisedTogether = regexp.MustCompile(`All commands together would have saved (\d+) `)
)

// followPromises types the commands that the report on the secondary's host prints. The same work
// then diverges as much less as the report has promised, within a fifth.
func followPromises(t *testing.T) {
	a := startDebianForAdvice(t, "write "+packDjango(t)+" site.tar")
	a.runScript(`until get $guest:8000/admin/login/ 2>/dev/null; do sleep 1; done`, 0)
	for name, c := range map[string]struct{ work, request string }{
		"django":     {`get "$guest:8000/visit?password=hunter2&n=[1-20]" "$guest:8000/admin/login/?[1-3]"`, "GET /visit"},
		"postgresql": {`repeat 20 echo "SELECT now() FROM pgbench_branches WHERE 'hunter2' <> '' LIMIT 1; SELECT 1;" | psql`, "SELECT FROM pgbench_branches"},
	} {
		count := func(when string) float64 {
			got, _ := a.measure(trial{name: name + " " + when, work: c.work}, func(rounds int, _ tally) bool { return rounds == 10 })
			return float64(got.sum())
		}
		a.countDivergences()
		where := []string{"--since", time.Now().UTC().Format(time.RFC3339Nano), "--socket", a.Socket(other(a.protected().Speaker))}
		before, promised := count("before"), 0.0
		text := runProgram(t, program, append([]string{"report", "summary"}, where...)...)
		if t.Log(text); !strings.Contains(text, c.request) || strings.Contains(text, "hunter2") {
			t.Errorf("the report lacks %q, or has the password", c.request)
		}
		if dir := os.Getenv("COLOD_PICTURES"); dir != "" {
			runProgram(t, program, append([]string{"report", "export", "-o", filepath.Join(dir, name+".html")}, where...)...)
		}
		commands, together := promisedCommand.FindAllStringSubmatch(text, -1), promisedTogether.FindStringSubmatch(text)
		if name == "postgresql" { // its times may be stored ones
			if strings.Contains(text, "tolerances+=") {
				t.Error("a rule is proposed for a database")
			}
			continue
		}
		if commands == nil || together == nil {
			t.Fatalf("%s: the report promises nothing", name)
		}
		commands = append(commands, limitedCommand.FindAllStringSubmatch(text, -1)...)
		for i, m := range commands {
			if i == len(commands)-1 {
				m[1] = together[1]
			}
			n, err := strconv.ParseFloat(m[1], 64)
			must.OK(t, err)
			promised = n
			typeCommand(t, where[3], m[2])
			if i > 0 && i < len(commands)-1 { // a reader types the first one with a promise, or all
				continue
			}
			saved := before - count("after")
			if t.Logf("%s, %d commands: of %.0f divergences, %.0f were promised and %.0f saved", name, i+1, before, promised, saved); math.Abs(saved-promised) > promised/5 {
				t.Error("the promise is not kept")
			}
		}
		if promised < before/2 {
			t.Errorf("%s: only %.0f of %.0f divergences have a command", name, promised, before)
		}
	}
}
