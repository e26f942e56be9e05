package identity

// CarryMark returns the mark of r for the next generation, for a record that differs only in the
// text of its reason. Any host may write that one, because it claims nothing about its own disks.
func CarryMark(r Record) string {
	m := parseMark(r)
	if m == nil {
		return ""
	}
	m.Generation++
	return formatMark(m)
}
