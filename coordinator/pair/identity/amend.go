package identity

// This file serves a host that changes only the text of an ownership record's reason. That reason
// ends with a mark, which says which run of colod wrote the record, and which history the primary's
// disks have (mark.go). A mark is valid for one generation of the record, and each write raises the
// generation.

// CarryMark returns the mark of the ownership record r for the next generation, for a record that
// differs only in the text of its reason. Any host may write such a record, because the host claims
// nothing about its own disks in it. The result is "" if r has no mark.
func CarryMark(r Record) string {
	m := parseMark(r)
	if m == nil {
		return ""
	}
	m.Generation++
	return formatMark(m)
}
