package doctor

import "colod/coordinator/api"

// listFallbacks adds a finding for each fallback that the running daemon reports. A fallback is a
// slower or weaker method that colod uses in place of the usual one (package fallback).
func listFallbacks(add adder, st *api.NodeStatus) {
	const check = "fallback"
	count := len(st.Fallbacks)
	for _, f := range st.Fallbacks {
		add(check, Note, f.Fix, "%s: %s", f.Name, f)
	}
	for i := range st.Pairs {
		p := &st.Pairs[i]
		count += len(p.Fallbacks)
		for _, f := range p.Fallbacks {
			add(check, Note, f.Fix, "%s: VM %s: %s", f.Name, p.Pair, f)
		}
	}
	if count == 0 {
		add(check, OK, "", "the running colod reports none")
	}
}
