package termsafe

import (
	"strings"
	"testing"
)

func TestList(t *testing.T) {
	for in, want := range map[string]string{"": "none", "a": `"a"`, "a b": `"a" and "b"`, "a b c\u202e": `"a", "b" and "c\u202e"`} {
		if got := List(strings.Fields(in)); got != want {
			t.Errorf("%q: %s, want %s", in, got, want)
		}
	}
}
