package session

import (
	"testing"
)

// Whoever knew the key of the digests could make two pages pass for equal.
func TestKeysDependOnSecretAndPurpose(t *testing.T) {
	one, other := &Session{secret: [32]byte{1}}, &Session{secret: [32]byte{31: 1}}
	if one.Derive("pages") == other.Derive("pages") || one.Derive("pages") == one.Derive("sums") {
		t.Error("two keys are equal")
	}
}
