package driver

import (
	"testing"

	"colod/coordinator/pair"
)

// TestReasonsArePlainText: the words of another host end in the log and on terminals.
func TestReasonsArePlainText(t *testing.T) {
	msg, err := pair.DecodeMessage("refused", []byte(`{"session":"a-1","reason":"QEMU says \u001b[2J\nowned"}`))
	if err != nil {
		t.Fatal(err)
	}
	if got, want := sanitizeMessage(msg), (pair.Refused{Session: "a-1", Reason: `QEMU says \x1b[2J\nowned`}); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
}
