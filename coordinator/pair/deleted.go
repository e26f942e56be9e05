package pair

import (
	"colod/coordinator/arbiter"
	"colod/coordinator/pair/internal/ownership"
)

// IsDeleted reports whether a record says that its guest was ended for good.
func IsDeleted(r arbiter.Record) bool { return r.Ended && ownership.ParseReason(r.Reason).Deleted }
