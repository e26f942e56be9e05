package capture

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/compare/report"
	"colod/internal/test/must"
)

// TestProgram: progress is shown, the answer is the last one, and a program that ends without one
// is explained in a line.
func TestProgram(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	for _, c := range []struct{ script, shown, want string }{
		{`echo '{"Progress":{"What":"reading a","Share":0.5,"Size":7}}'; echo '{"Progress":{"What":"comparing"}}'; echo '{"Compared":{"equal":3}}'`, "reading a comparing", ""},
		{`echo '{"Report":{"reason":"flags"}}'; echo '{"Compared":{"equal":3,"divergences":1}}'`, "flags", ""},
		{`echo '{"Compared":{"divergences":1,"reports":[{}]}}'`, "", "as this release does"},
		{`echo '{"Error":"no capture"}'`, "", "no capture"},
		{`kill -9 $$`, "", "too little memory"},
		{`echo "fatal error: out of memory" >&2; seq 1000 >&2; exit 2`, "", "too little memory"},
		{`echo "panic: x" >&2; exit 2`, "", "panic: x"},
		{`echo`, "", "as this release does"},
	} {
		must.OK(t, os.WriteFile(filepath.Join(dir, Program), []byte("#!/bin/sh\ncat > /dev/null\n"+c.script+"\n"), 0o700))
		var shown []string
		r, err := Compare(t.Context(), "a", "b", Options{}, func(p Progress) { shown = append(shown, p.What) },
			func(r *report.Report) { shown = append(shown, r.Reason) })
		if c.want == "" && (err != nil || r.Equal != 3) || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want) || len(err.Error()) > 200) {
			t.Errorf("%s: %+v, %v", c.script, r, err)
		}
		if got := strings.Join(shown, " "); got != c.shown {
			t.Errorf("%s: shows %q", c.script, got)
		}
	}
}

// TestInterrupted: Ctrl-C ends the program, and is called what it is.
func TestInterrupted(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	script := "#!/bin/sh\ncat > /dev/null\necho '{\"Progress\":{}}'\nexec sleep 600\n"
	must.OK(t, os.WriteFile(filepath.Join(dir, Program), []byte(script), 0o700))
	ctx, end := context.WithCancel(t.Context())
	if _, err := Compare(ctx, "a", "b", Options{}, func(Progress) { end() }, nil); !errors.Is(err, errInterrupted) {
		t.Error(err)
	}
}
