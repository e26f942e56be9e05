package main

import (
	"fmt"
	"regexp"
	"strings"
)

// help is the content of one --help text.
type help struct {
	about    string // what stands before the first section
	usage    string
	aliases  []string
	examples string
	commands []command
	flags    []option
}

type command struct{ name, about string }

type option struct{ spec, about string }

var (
	// A group of commands has a title of its own.
	groupTitle  = regexp.MustCompile(`^[A-Z][\w ]+:$`)
	commandLine = regexp.MustCompile(`^  (\S+)\s+(\S.*)$`)
	// A flag, its value's name if any, then at least two blanks, then the sentence.
	flagLine = regexp.MustCompile(`^\s+((?:-\w, )?--[\w-]+(?: \S+)?)\s{2,}(\S.*)$`)
)

// parseHelp takes a help text of colod apart. Lines that belong to no known
// section are part of the description.
func parseHelp(text string) help {
	var h help
	var about, usage, examples []string
	section := ""
	for line := range strings.Lines(text) {
		line = strings.TrimRight(line, " \n")
		switch line {
		case "Usage:", "Aliases:", "Examples:", "Available Commands:", "Flags:", "Global Flags:":
			section = line
			continue
		}
		if section != "" && groupTitle.MatchString(line) {
			section = "Available Commands:"
			continue
		}
		if strings.HasPrefix(line, `Use "colod`) {
			continue // the way to more help; SEE ALSO takes its place
		}
		switch section {
		case "":
			about = append(about, line)
		case "Usage:":
			if line != "" {
				usage = append(usage, strings.TrimSpace(line))
			}
		case "Aliases:":
			if names := strings.Split(strings.TrimSpace(line), ", "); len(names) > 1 {
				h.aliases = names[1:]
			}
		case "Examples:":
			examples = append(examples, strings.TrimPrefix(line, "  "))
		case "Available Commands:":
			if m := commandLine.FindStringSubmatch(line); m != nil {
				h.commands = append(h.commands, command{m[1], m[2]})
			}
		default:
			if m := flagLine.FindStringSubmatch(line); m != nil {
				h.flags = append(h.flags, option{m[1], m[2]})
			}
		}
	}
	h.about = strings.TrimSpace(strings.Join(about, "\n"))
	h.usage = strings.Join(usage, "\n")
	h.examples = strings.TrimSpace(strings.Join(examples, "\n"))
	return h
}

// What the first page has besides its help text.
var (
	files = []option{
		{"/etc/colod/colod.yaml", "configuration of the host and its VMs"},
		{"/run/colod/api.sock", "socket of the daemon, for all commands"},
		{"/var/lib/colod", "what the daemon has to keep: certificates, disks' overlays, reports, events"},
	}
	environment = []option{
		{"COLOD_SOCKET", "socket of the daemon, like --socket"},
		{"NO_COLOR", "if set, no command prints colours"},
	}
)

// page is the manual page in the man(7) macros; about is its one-line summary.
func page(name, about, day string, h help) string {
	var b strings.Builder
	line := func(format string, a ...any) { fmt.Fprintf(&b, format+"\n", a...) }
	line(`.TH %s 1 %s colod "User Commands"`, strings.ToUpper(name), day)
	line(".SH NAME")
	line(`%s \- %s`, name, escape(about))
	line(".SH SYNOPSIS")
	line(".nf")
	line("%s", escape(h.usage))
	line(".fi")
	line(".SH DESCRIPTION")
	line("%s", strings.ReplaceAll(escape(h.about), "\n\n", "\n.PP\n"))
	list := func(title string, of []option) {
		if len(of) > 0 {
			line(".SH %s", title)
		}
		for _, o := range of {
			line(".TP\n.B %s\n%s", escape(o.spec), escape(o.about))
		}
	}
	commands := make([]option, len(h.commands))
	for i, c := range h.commands {
		commands[i] = option{c.name, c.about}
	}
	list("COMMANDS", commands)
	list("OPTIONS", h.flags)
	if name == "colod" {
		list("FILES", files)
		list("ENVIRONMENT", environment)
	}
	if h.examples != "" {
		line(".SH EXAMPLES\n.nf\n%s\n.fi", escape(h.examples))
	}
	var also []string
	if i := strings.LastIndexByte(name, '-'); i > 0 {
		also = append(also, name[:i]+" (1)")
	}
	for _, c := range h.commands {
		if c.name != "help" && c.name != "completion" {
			also = append(also, name+"-"+c.name+" (1)")
		}
	}
	if name == "colod" || strings.HasPrefix(name, "colod-config") {
		also = append(also, configFile+" (5)")
	}
	b.WriteString(seeAlso(also))
	return b.String()
}

// seeAlso is the last section: names of pages with their numbers.
func seeAlso(pages []string) string {
	if len(pages) == 0 {
		return ""
	}
	return ".SH SEE ALSO\n.BR " + strings.Join(escapeAll(pages), ",\n.BR ") + "\n"
}

func escapeAll(texts []string) []string {
	out := make([]string, len(texts))
	for i, t := range texts {
		out[i] = escape(t)
	}
	return out
}

// escape keeps text from being read as a request: backslashes and dashes, and
// dots and quotes that begin a line.
func escape(s string) string {
	s = strings.NewReplacer(`\`, `\e`, "-", `\-`).Replace(s)
	lines := strings.Split(s, "\n")
	for i, l := range lines {
		if strings.HasPrefix(l, ".") || strings.HasPrefix(l, "'") {
			lines[i] = `\&` + l
		}
	}
	return strings.Join(lines, "\n")
}
