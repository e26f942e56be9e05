package pair

import (
	"colod/coordinator/pair/internal/ownership"
	"colod/coordinator/witness"
)

// IsDeleted reports whether an ownership record says that its VM was deleted.
func IsDeleted(r witness.Record) bool { return r.Ended && ownership.ParseReason(r.Reason).Deleted }
