package web

import (
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/stored"
)

func TestStoredTokens(t *testing.T) {
	tokens, err := OpenTokens(stored.Copy(t, "a/site-files/api.tokens").Path)
	must.OK(t, err)
	_, id, isValid := tokens.check("colod_HHexISnkRE5uoLG5tMrMEwXlVIczD1jwOtKw8d13K6c")
	if !isValid || id != (Identity{Name: "alice", Role: Operate}) {
		t.Errorf("the lab's token is valid: %t, for %+v", isValid, id)
	}
}
