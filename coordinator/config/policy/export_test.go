package policy

// NormalizeKey returns the name of a key's row.
var NormalizeKey = normalizeKey

// ListRows returns the names of all rows of the table rules.
func ListRows() map[string]bool {
	rows := map[string]bool{}
	for key := range rules {
		rows[key] = true
	}
	return rows
}
