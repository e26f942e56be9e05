package docs

import (
	"testing"

	"colod/internal/test/released"
)

// TestReleasedGoAPI: a program that uses the offered packages of the release finds their exported
// names, with the same types.
func TestReleasedGoAPI(t *testing.T) {
	released.Keep(t, listAPI(t))
}
