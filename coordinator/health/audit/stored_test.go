package audit

import (
	"testing"

	"github.com/rs/zerolog"

	"colod/internal/test/must"
	"colod/internal/test/stored"
)

func TestStoredAuditLog(t *testing.T) {
	f := stored.Copy(t, "a/audit.log")
	all, err := Open(f.Path, "a", zerolog.Nop()).Last(100, "")
	must.OK(t, err)
	f.CheckWhole(t, all)
}
