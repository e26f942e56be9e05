package server

import "testing"

// TestStrictJSON: a body from a file counts however an editor has saved it; what is not known is
// refused.
func TestStrictJSON(t *testing.T) {
	var v struct {
		Grace string `json:"grace"`
	}
	if err := strictJSON([]byte("\ufeff{\r\n\"grace\": \"5s\"\r\n}\r\n"), &v); err != nil || v.Grace != "5s" {
		t.Errorf("%+v, %v", v, err)
	}
	for _, text := range []string{`{"graze": "5s"}`, `{} {}`, ``, "{\x00}"} {
		if strictJSON([]byte(text), &v) == nil {
			t.Errorf("%q is taken", text)
		}
	}
}
