package web

import (
	"bytes"
	"encoding/json"

	"colod/compare/report"
)

// The web page shows why the output of a VM's two copies has differed. This file completes the
// page's script assets/causes.js before page.go serves it.

const causesPath = "/causes.js"

// fillCauses puts the names that reports give to the causes of divergences into the page's script,
// so that the names are defined in one place only.
func fillCauses(script []byte) []byte {
	names := map[string]string{}
	for _, kind := range report.Kinds() {
		names[kind] = report.NameKind(kind)
	}
	table, _ := json.Marshal(names) // strings cannot fail
	return bytes.Replace(script, []byte("{/* names */}"), table, 1)
}
