package licenses

import (
	"regexp"
	"slices"
	"strings"
)

// known are the licences under which a module may be linked, each with a phrase that only it has.
// They ask for no more than their notice. One that asks for source code does not belong here.
var known = []struct{ id, phrase string }{
	{"Apache-2.0", "apache license version 2 0"},
	{"MIT", "permission is hereby granted free of charge to any person obtaining a copy"},
	{"ISC", "distribute this software for any purpose with or without fee is hereby granted provided that"},
	{"BSD-3-Clause", "to endorse or promote products derived from this software"},
	{"BSD-2-Clause", "redistributions in binary form must reproduce the above copyright"},
}

// refused are phrases of licences that ask for more, also where they stand beside a known one.
var refused = []string{"general public license", "mozilla public license", "all advertising materials mentioning"}

var notWords = regexp.MustCompile(`[^a-z0-9]+`)

// identifyLicenses returns the SPDX names of the licences in a file, which can hold several.
func identifyLicenses(text string) []string {
	words := notWords.ReplaceAllString(strings.ToLower(text), " ")
	if slices.ContainsFunc(refused, func(phrase string) bool { return strings.Contains(words, phrase) }) {
		return nil
	}
	var ids []string
	for _, k := range known {
		// The licence with three clauses contains the one with two.
		if strings.Contains(words, k.phrase) && (k.id != "BSD-2-Clause" || !slices.Contains(ids, "BSD-3-Clause")) {
			ids = append(ids, k.id)
		}
	}
	return ids
}
