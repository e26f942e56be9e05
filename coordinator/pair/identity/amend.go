package identity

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
