// Package testlen tells tests with random parts how long to go on: briefly in make test, in full in make test-long.
package testlen

import "os"

// Or is full in a long run, which COLOD_LONG=1 asks for, and else few.
func Or[T any](few, full T) T {
	if os.Getenv("COLOD_LONG") != "" {
		return full
	}
	return few
}
