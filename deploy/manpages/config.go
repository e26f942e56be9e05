package main

import (
	"fmt"
	"strings"

	"colod/coordinator/config"
)

const configFile = "colod.yaml"

// configPage is the manual page of the configuration file.
func configPage(day string, sections []config.Section) string {
	var b strings.Builder
	line := func(format string, a ...any) { fmt.Fprintf(&b, format+"\n", a...) }
	line(`.TH %s 5 %s colod "File Formats"`, strings.ToUpper(configFile), day)
	line(".SH NAME\n%s %s", configFile, escape("- configuration of colod"))
	line(".SH DESCRIPTION\ncolod reads this YAML file when it starts. After a change, check the file and reload it. Keys outside notify and the pairs section need systemctl restart colod.")
	line(".PP\n.nf\n    colod config check\n    colod reload\n.fi")
	line(".PP\nWhat the VM sees must be the same on all its hosts: machine type, CPU model, MAC address, kernel, arguments, disks.")
	line(".PP\nDurations are written like 250ms, 10s or 2h, and sizes like 256M or 4G.")
	line(".SH KEYS")
	for _, s := range sections {
		if s.Name != "" {
			line(".SS %s\n%s", escape(s.Name), escape(s.Doc))
		}
		for _, k := range s.Keys {
			line(".TP\n.B %s\n%s", escape(k.Name), escape(k.Doc))
			if len(k.Enum) > 0 {
				line("One of %s.", escape(strings.Join(k.Enum, ", ")))
			}
			if k.Required {
				line("Required.")
			}
			if k.Default != "" {
				line("Default: %s", escape(k.Default))
			}
			if k.Example != "" {
				line("Example: %s", escape(k.Example))
			}
		}
	}
	line(".SH FILES")
	line(".TP\n.B %s\n%s", escape("/etc/colod/"+configFile), "the file of a host")
	line(".TP\n.B %s\n%s", escape("/usr/share/doc/colod/examples/"+configFile), escape("an example with all keys, as 'colod config example' prints it"))
	b.WriteString(seeAlso([]string{"colod (1)", "colod-config (1)", "colod-config-check (1)"}))
	return b.String()
}
