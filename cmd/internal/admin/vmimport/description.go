package vmimport

import (
	"net/url"
	"slices"
	"strings"
	"unicode"

	"colod/coordinator/config"
)

// This file fills the VM's key description, a free text for people, from the title or the notes
// that the VM has in its old hypervisor.

// setDescription joins the texts that the source has for people into the VM's description.
func (m *Machine) setDescription(texts ...string) {
	for i, text := range texts {
		texts[i] = strings.TrimSpace(strings.Map(func(r rune) rune {
			if unicode.IsControl(r) && r != '\n' && r != '\t' {
				return -1
			}
			return r
		}, text))
	}
	m.description = strings.TrimSpace(strings.Join(slices.Compact(texts), "\n"))
	if len(m.description) > config.MaxDescription {
		m.description = strings.ToValidUTF8(m.description[:config.MaxDescription], "")
		m.differs("the VM's description is cut to %d bytes", config.MaxDescription)
	}
}

// readNotes returns the notes of a VM of Proxmox VE. Its file has them as the comments before the
// first section, and qm config prints them as the key description. Both are percent-encoded.
func readNotes(text, printed string) string {
	lines := []string{printed}
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, "[") {
			break
		}
		// vzdump adds its own comments to the file in a backup.
		if note, ok := strings.CutPrefix(line, "#"); ok && !strings.HasPrefix(note, "qmdump#") && !strings.HasPrefix(note, "vzdump#") {
			lines = append(lines, strings.TrimRight(note, "\r\n"))
		}
	}
	for i, line := range lines {
		if plain, err := url.PathUnescape(line); err == nil { // a person may have typed a bare %
			lines[i] = plain
		}
	}
	return strings.Join(lines, "\n")
}
