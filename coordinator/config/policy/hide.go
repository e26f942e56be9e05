package policy

import "colod/internal/util/lazyre"

// vm.args and vm.append are free text, which may hold a password. Settings, events, the audit log
// and errors quote them. Such texts are stored, and also come from other hosts and from QEMU, so
// they can only be recognised by their form.

const hidden = "(hidden)"

// quoteBegins matches what comes before a value: one of the keys, or an option with which QEMU
// begins a message, as in "qemu: -device x,y=z: reason".
var quoteBegins = lazyre.New(`(vm\.(?:args|append)(?:\[\d+\])?(?:=|: ))|([:;] -[a-z][\w-]* )|([:;] --[a-z][\w-]* )\S*[=,:]`)

// MayQuoteArguments reports whether [HideArguments] can find anything in a JSON text.
func MayQuoteArguments(text []byte) bool {
	return namesKey().Match(text) || quoteBegins().Match(text)
}

var namesKey = lazyre.New(`"vm\.(args|append)"`)

// HideArguments takes the values of vm.args and vm.append out of a decoded JSON value, in place. It
// cuts a text where a quotation begins, because nothing marks the quotation's end.
func HideArguments(tree any) any {
	switch v := tree.(type) {
	case string:
		if at := quoteBegins().FindStringSubmatchIndex(v); at != nil {
			return v[:max(at[3], at[5], at[7])] + hidden
		}
	case []any:
		for i := range v {
			v[i] = HideArguments(v[i])
		}
	case map[string]any:
		if v["key"] == "vm.args" || v["key"] == "vm.append" { // an api.Setting or an api.Difference
			if value, _ := v["value"].(string); value != "" {
				v["value"] = hidden
			}
			byHost, _ := v["values"].(map[string]any)
			for host := range byHost {
				byHost[host] = hidden
			}
		}
		for key := range v {
			v[key] = HideArguments(v[key])
		}
	}
	return tree
}
