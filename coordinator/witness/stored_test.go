package witness

import (
	"testing"

	"colod/internal/test/stored"
)

func TestStoredWitnessID(t *testing.T) {
	id, err := Kept(stored.Copy(t, "a/arbiter.id").Path).Read()
	if err != nil || id != "60c80f3fe0f5e8863fd50aaa404ce6e8-409643c6e8423c2d" {
		t.Errorf("%q, %v", id, err)
	}
}
