package site

import (
	"testing"

	"colod/coordinator/config"
	"colod/internal/test/must"
)

func TestFollowWitness(t *testing.T) {
	dir := t.TempDir()
	for _, step := range []struct{ from, to, file, want string }{
		{"a", "b", "a", "b"},
		{"b", "c", "a", "c"},
		{"c", "d", "edited", "edited"},
		{"d", "a", "a", "a"},
		{"d", "a", "c", "a"},
	} {
		must.OK(t, SaveWitnessAddress(dir, step.from, step.to))
		file := &config.Config{StateDir: dir, Arbiter: config.Arbiter{Etcd: &config.EtcdArbiter{Endpoints: []string{step.file}}}}
		if got := FollowWitness(file).Arbiter.Etcd.Endpoints[0]; got != step.want || file.Arbiter.Etcd.Endpoints[0] != step.file {
			t.Errorf("%+v: %s, and the file has %s", step, got, file.Arbiter.Etcd.Endpoints[0])
		}
	}
}
