package fallback

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"colod/internal/test/generated"
)

var update = flag.Bool("update", false, "write the table in docs/reference/fallbacks.md")

func describe(all []Fallback) (text string) {
	for _, f := range all {
		text += fmt.Sprintf("%s%s=%s;", f.Node, f.Name, f.Cause)
	}
	return text
}

// TestLifetime: a fallback ends with its context, its time or Clear, and is logged once an hour at
// most.
func TestLifetime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		set := NewSet(zerolog.New(&log))
		check := func(want string, warnings int) {
			t.Helper()
			if got := describe(set.List()); got != want || strings.Count(log.String(), `"level":"warn"`) != warnings {
				t.Fatalf("got %q, want %q and %d warnings:\n%s", got, want, warnings, log.String())
			}
		}
		ctx := set.Attach(t.Context())
		first, endFirst := context.WithCancel(ctx)
		second, endSecond := context.WithCancel(ctx)
		NoKVM.Report(t.Context(), "no set")
		check("", 0)

		began := time.Now()
		TapQueue.Report(first, "one")
		time.Sleep(time.Second)
		TapQueue.Report(second, "two")
		endFirst()
		TapQueue.Report(first, "late")
		check("tap-queue=two;", 1)
		if f := set.List()[0]; !f.Since.Equal(began) || f.Fix != TapQueue.Fix || !strings.Contains(log.String(), `"fallback":"tap-queue","cause":"one"`) {
			t.Errorf("%+v\n%s", f, log.String())
		}
		endSecond()
		check("", 1)

		TapQueue.Report(ctx, "three")
		NoKVM.ReportFor(ctx, time.Minute, "four")
		check("no-kvm=four;tap-queue=three;", 2)
		time.Sleep(logEvery)
		check("tap-queue=three;", 2)
		TapQueue.Clear(ctx)
		check("", 2)
		TapQueue.Report(ctx, "five")
		check("tap-queue=five;", 3)
	})
}

func TestAddRemote(t *testing.T) {
	own, remote := []Fallback{{Name: "x", Cause: "here"}}, []Fallback{{Name: "x", Cause: "there"}, {Name: "y", Cause: "there", Node: "c"}}
	if got := describe(AddRemote(own, remote, "b")); got != "x=here;by=there;" || remote[1].Node != "c" {
		t.Error(got)
	}
}

// TestPage: the reference has the table of the code, and no name is in it twice.
func TestPage(t *testing.T) {
	table := "| name | effect |\n|---|---|\n"
	for i, k := range kinds {
		if slices.ContainsFunc(kinds[:i], func(o *Kind) bool { return o.Name == k.Name }) {
			t.Errorf("two kinds are called %s", k.Name)
		}
		table += fmt.Sprintf("| `%s` | %s |\n", k.Name, k.Effect)
	}
	generated.CheckPart(t, "../../docs/reference/fallbacks.md", "fallbacks", table, *update)
}

// TestCauseIsOneLine: a cause that is made of joined errors shows no line break in the status.
func TestCauseIsOneLine(t *testing.T) {
	set := NewSet(zerolog.Nop())
	FullResync.Report(set.Attach(t.Context()), "first\nsecond")
	if all := set.List(); len(all) != 1 || all[0].Cause != "first; second" {
		t.Errorf("%+v", all)
	}
}
