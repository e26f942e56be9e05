// Package must ends a test at an error that it does not expect.
package must

import "time"

// test is what testing.TB and others have for it.
type test interface {
	Helper()
	Fatal(...any)
}

// OK ends the test t if err is an error.
func OK(t test, err error) {
	if err != nil {
		t.Helper() // it takes longer than what some benchmarks measure
		t.Fatal(err)
	}
}

// Come ends the test t if done is not true within a minute; what says what did not come.
func Come(t test, what string, done func() bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); !done(); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal(what + " did not come")
		}
	}
}
