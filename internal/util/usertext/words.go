package usertext

import (
	"fmt"
	"slices"
	"strings"
)

// ParseBool reads true, yes, on and their opposites, in any case.
func ParseBool(text string) (bool, error) {
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "true", "yes", "y", "on", "1", "enabled":
		return true, nil
	case "false", "no", "n", "off", "0", "disabled":
		return false, nil
	}
	return false, fmt.Errorf("%q is neither true nor false; write true or false", text)
}

// FindChoice returns the choice that text names in any case.
func FindChoice(text string, choices []string) (string, bool) {
	at := slices.IndexFunc(choices, func(c string) bool { return strings.EqualFold(c, strings.TrimSpace(text)) })
	if at < 0 {
		return "", false
	}
	return choices[at], true
}

// SplitList returns the items of a list with commas. A comma between double quotes belongs to its
// item, as in the name before a mail address. Empty items are left out.
func SplitList(text string) (items []string) {
	quoted := false
	for item := range strings.FieldsFuncSeq(text, func(r rune) bool {
		quoted = quoted != (r == '"')
		return r == ',' && !quoted
	}) {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}

// SplitPaths is SplitList for absolute paths. A file's name may have a comma, so only a comma
// before a slash ends an item.
func SplitPaths(text string) (items []string) {
	for part := range strings.SplitSeq(text, ",") {
		if last := len(items) - 1; last < 0 {
			items = append(items, part)
		} else if next := strings.TrimSpace(part); strings.HasPrefix(next, "/") {
			items = append(items[:last], strings.TrimSpace(items[last]), next)
		} else {
			items[last] += "," + part
		}
	}
	return items
}
