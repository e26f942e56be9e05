package pair

// words maps names of states and roles to the manual's words, which people read. JSON, metrics and
// the protocol between hosts keep the older names.
var words = map[string]string{
	Unprotected.String(): "unprotected",
	Ready.String():       "ready",
	Primary.String():     "primary",
}

// Word returns the manual's word for the name of a state or a role.
func Word(name string) string {
	if w, ok := words[name]; ok {
		return w
	}
	return name
}

// Word returns the manual's word for the state.
func (s State) Word() string { return Word(s.String()) }
