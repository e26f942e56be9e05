package need

import (
	"crypto/sha256"
	"os"
	"strconv"
	"strings"
	"testing"
)

// This file tells tests with random parts or large matrices how much to do: little in make test,
// all in make test-long.

// Amount is full in a long run, which COLOD_LONG=1 asks for, and else few.
func Amount[T any](few, full T) T {
	if os.Getenv("COLOD_LONG") != "" {
		return full
	}
	return few
}

// shares is how many samples make up a matrix.
const shares = 4

// IsSampled reports whether matrices run only in part: with -short, or with COLOD_SAMPLE, which
// make test sets.
func IsSampled() bool { return Amount(testing.Short() || os.Getenv("COLOD_SAMPLE") != "", false) }

// RunCase is t.Run for a case of a large matrix. A sample has about a quarter of the cases, and
// four consecutive values of COLOD_SEED cover all.
func RunCase(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	if !IsSampled() || isInSample(name) {
		t.Run(name, test)
	}
}

// Turn is for a scenario that takes seconds. It skips three of four such tests with -short, or with
// COLOD_QUICK, which make test sets unless it has RACE=yes. The seed chooses, as in RunCase.
func Turn(t testing.TB) {
	t.Helper()
	// Subtests may build on each other, so they take their turn together.
	name, _, _ := strings.Cut(t.Name(), "/")
	if Amount(testing.Short() || os.Getenv("COLOD_QUICK") != "", false) && !isInSample(name) {
		t.Skip("it is the turn of other scenarios; make test RACE=yes runs all")
	}
}

func isInSample(name string) bool {
	return (uint64(sha256.Sum256([]byte(name))[0])+readSeed())%shares == 0
}

// SampleRange is the same for cases that have numbers.
func SampleRange(first, count uint64) (sampleFirst, sampleCount uint64) {
	if !IsSampled() {
		return first, count
	}
	return first + readSeed()%shares*(count/shares), count / shares
}

func readSeed() uint64 {
	seed, _ := strconv.ParseUint(os.Getenv("COLOD_SEED"), 10, 64) // 0 without one
	return seed
}
