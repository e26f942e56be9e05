package audit

import (
	"net"
	"slices"
	"strings"

	"colod/coordinator/api"
)

// The administrator's own commands, such as the fencing command that switches a lost host off, may
// have a password among their arguments. This file keeps it out of what colod logs and shows.

// shortest is the least length of a word that Hide treats as a secret. Shorter words, such as
// "off", also occur inside harmless words.
const shortest = 4

// Hide replaces the possible secrets of a command by "***" in a text, such as the command's output.
// Possible secrets are the command's arguments, the values of its options, and the values of
// options in a script among its arguments. IP addresses and the words in keep stay, because a
// person looks for them.
func Hide(text string, command []string, keep ...string) string {
	var secrets []string
	add := func(word string) {
		if len(word) >= shortest && !slices.Contains(keep, word) && net.ParseIP(word) == nil {
			secrets = append(secrets, word)
		}
	}
	for i, arg := range command {
		if i == 0 {
			continue
		}
		words := strings.FieldsFunc(arg, func(r rune) bool { return strings.ContainsRune(" \t\n'\"`;&|()<>", r) })
		script := len(words) > 1
		if script {
			add(arg)
		}
		option := false // the previous word was the name of an option
		for _, w := range words {
			name, value, given := strings.Cut(w, "=")
			switch {
			case given && strings.TrimLeft(name, "-") != "":
				add(value)
			case strings.HasPrefix(w, "--"):
			case strings.HasPrefix(w, "-") && len(w) > 2: // -pSECRET
				add(w[2:])
			case strings.HasPrefix(w, "-"):
			case !script || option:
				add(w)
			}
			option = strings.HasPrefix(w, "-") && !given
		}
	}
	slices.SortFunc(secrets, func(a, b string) int { return len(b) - len(a) })
	for _, s := range secrets {
		text = strings.ReplaceAll(text, s, "***")
	}
	return text
}

// hideFenceArgs returns an entry in the form that may be shown. A stored entry may have all
// arguments of the fencing command, which may include a password.
func hideFenceArgs(e api.AuditEntry) api.AuditEntry {
	all, _ := e.Args["command"].([]any)
	if e.What != "fence" || len(all) < 2 {
		return e
	}
	var command []string
	for _, arg := range all {
		s, _ := arg.(string)
		command = append(command, s)
	}
	host, _ := e.Args["node"].(string)
	e.Error = Hide(e.Error, command, host, e.Pair)
	e.Args["command"] = all[:1]
	return e
}
