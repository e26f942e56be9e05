package harness

import (
	"context"
	"testing"

	"colod/bench/report"
	"colod/bench/rig"
	"colod/internal/test/must"
)

func TestRun(t *testing.T) {
	var got rig.Options
	a := Alias{Name: "old", Cases: map[string]string{"a": "x/1", "b": "y/1"}}
	a.Target.Run = func(_ context.Context, o rig.Options) ([]*report.Result, error) {
		got = o
		return []*report.Result{{Name: "new"}}, nil
	}
	for asked, want := range map[string]string{"": "x/1,y/1", "b": "y/1", "b,a": "y/1,x/1"} {
		results, err := a.Benchmark().Run(t.Context(), rig.Options{Case: asked, Rounds: 7, Save: func([]*report.Result) error { return nil }})
		must.OK(t, err)
		if got.Case != want || got.Rounds != 7 || got.Save != nil || results[0].Name != a.Name {
			t.Errorf("case %q: the target gets %+v, and the result is named %s", asked, got, results[0].Name)
		}
	}
	if _, err := a.Run(t.Context(), rig.Options{Case: "c"}); err == nil {
		t.Error("an unknown case is accepted")
	}
}
