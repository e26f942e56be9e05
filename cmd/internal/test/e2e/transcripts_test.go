package e2e

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/deploy/lab"
	"colod/internal/test/transcript"
)

// otherHost swaps the names of the two hosts.
func otherHost(s string) string { return map[string]string{"a": "b", "b": "a"}[s] }

var hostName = regexp.MustCompile(`\b[ab]\b`)

// lowOnSpace is what a host's verdict adds if the disk of this machine is nearly full.
const lowOnSpace = ", low on space"

// TestTranscripts runs the transcripts of all pages that need a protected VM. The
// pages name it web1 and its primary's host a; names are put in accordingly.
//
// It has a lab of its own, because a verdict remembers the faults of other tests for minutes.
func TestTranscripts(t *testing.T) {
	beside(t)
	pages, err := transcript.Pages("../../../../docs")
	readme, errReadme := transcript.Pages("../../../../README.md")
	others, errOthers := transcript.Pages("../../cli/testdata/transcripts.md")
	if err := errors.Join(err, errReadme, errOthers); err != nil {
		t.Fatal(err)
	}
	pages = slices.Concat(readme, pages, others)
	l := up(t, "pages", lab.Options{Witness: "etcd", Members: 1})
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	// The pages show a VM that is used: a recording of an idle one may have a single frame, or
	// none.
	begin(t, l, working, ordinary()...)
	st, err := l.Status(ctx)
	if err != nil {
		t.Fatal(err)
	}
	primary := st.Speaker
	vmName := regexp.MustCompile(`\b` + regexp.QuoteMeta(st.Pair) + `\b`)
	dir := t.TempDir()
	path := filepath.Dir(program) + ":" + os.Getenv("PATH")
	run := func(command string) (string, int, error) {
		cmd := l.Command(ctx, primary, "sh", "-c", strings.ReplaceAll(command, "web1", st.Pair))
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "PATH="+path, "COLOD_SOCKET="+l.Socket(primary))
		b, err := cmd.CombinedOutput()
		// A checkpoint may be under way at any time; that is protected, too.
		out := strings.ReplaceAll(string(b), "checkpointing", "protected")
		out = vmName.ReplaceAllString(out, "web1")
		if primary != "a" {
			out = hostName.ReplaceAllStringFunc(out, otherHost)
		}
		out = strings.ReplaceAll(out, lowOnSpace, "")
		if exit, ok := errors.AsType[*exec.ExitError](err); ok {
			return out, exit.ExitCode(), nil
		}
		return out, 0, err
	}
	n := 0
	for _, p := range pages {
		for _, b := range p.Blocks {
			if b.Needs != "lab" {
				continue
			}
			n++
			if err := transcript.Check(b, run); err != nil {
				t.Errorf("%s: %v", p.Path, err)
			}
		}
	}
	if n == 0 {
		t.Error("no page has a transcript that needs a lab")
	}
}
