package cloudinit

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"strings"
	"testing"
)

const (
	head  = "#cloud-config\n"
	jinja = "## template: jinja\n"
	slip  = head + "password: example\nruncmd:\n  - echo one\n - echo two\nhostname: x\n"
)

func compress(text string) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, _ = w.Write([]byte(text)) // a buffer takes everything
	_ = w.Close()
	return b.String()
}

// joinParts returns a multipart message. Each part is a type with further headers, and a body.
func joinParts(parts ...string) string {
	text := "Content-Type: multipart/mixed; boundary=\"==b==\"\nMIME-Version: 1.0\n\n"
	for i := 0; i < len(parts); i += 2 {
		text += "--==b==\nContent-Type: " + parts[i] + "\n\n" + parts[i+1] + "\n"
	}
	return text + "--==b==--\n"
}

func encode(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }

const inBase64 = "\nContent-Transfer-Encoding: base64"

// userDataCases have a part of the refusal, or none where cloud-init reads the whole text.
var userDataCases = []struct{ name, text, want string }{
	{"empty file", "", ""},
	{"only the first line", head, ""},
	{"first line in capitals, after a blank one", "\n#Cloud-Config\na: b\n", ""},
	{"a key twice", head + "a: 1\na: 2\n", ""},
	{"tabs in texts and comments", head + "# a\tb\na: \"x\ty\\\tz\"\nb: 'x\ty'\nc: |\n  \tx\n  y\tz\n", ""},
	{"anchors and merges", head + "a: &x {b: 1}\nc:\n  <<: *x\nd: {<<: [*x, *x]}\n", ""},
	{"escapes of JSON", head + `{"a": "\/ \ud83d\ude00", "b": 'c:\'}`, ""},
	{"directive and markers", head + "%YAML 1.2\n---\na: !!binary aGk=\nb: !!str 1\nc: 2024-02-29\n...\n", ""},
	{"no-break space in a text", head + "a: Note:\u00a0b\nc: |\n  \u00a0d\n", ""},
	{"network further down", head + "autoinstall:\n  network: {version: 2}\n", ""},
	{"MIME's mark in a file", head + "a: |\n  MIME-Version: 1.0\n", ""},
	{"script", "#!/bin/sh\n\t: {{ \x1b\n", ""},
	{"include", "#include\nhttps://example.org/a\n", ""},
	{"patch", "#cloud-config-jsonp\n[]", ""},

	{"no first line", "packages: [nginx]\n", "line 1: cloud-init would ignore"},
	{"space in the first line", "\n# cloud-config\na: b\n", "line 2: cloud-init would ignore"},
	{"another first line", "#cloud-init\na: b\n", "line 1: cloud-init would ignore"},
	{"slip", slip, "line 5: "},
	{"tab as indentation", head + "a:\n  b: 1\n\tc: 2\n", "line 4: YAML takes no tab"},
	{"tab after a colon", head + "a: 1\nb:\tc\n", "line 3: YAML takes no tab"},
	{"tab at the end", head + "a: b\n  c\t\n", "line 3: YAML takes no tab"},
	{"tab in an empty line", head + "a: [b]\n\t\nc: d\n", "line 3: YAML takes no tab"},
	{"no-break space as indentation", head + "users:\n\u00a0\u00a0name: x\n", "line 3: U+00A0"},
	{"no-break space before an item", head + "a:\n  - b\n\u00a0 - c\n", "line 4: U+00A0"},
	{"no-break space after a colon", head + "users:\n  - name:\u00a0x\n", "line 3: U+00A0"},
	{"escape character", head + "a: b\n# \x1b[0m\n", "line 3: YAML forbids the character U+001B"},
	{"DEL", head + "a: '\x7f'\n", "line 2: YAML forbids the character U+007F"},
	{"open quote", head + "a: b\nc: 'd\ne: f\n", "line 3: "},
	{"escaped apostrophe", head + "a: b\nc: \"it\\'s\"\n", "line 3: "},
	{"colon in a text", head + "a: b\nc: d: e\n", "line 3: "},
	{"star", head + "a:\n  - b\n  - *c\n", "line 4: "},
	{"tag", head + "a: b\nc: !secret\n", "line 3: cloud-init knows no tag !secret"},
	{"cut base64", head + "a: !!binary |\n  aGk\n", "line 2: this base64"},
	{"merge of nothing", head + "a:\n  <<:\n", "line 3: "},
	{"anchor twice", head + "a: &x 1\nb: &x 2\n", "line 3: the anchor"},
	{"impossible date", head + "a: 2023-02-29\n", "line 2: 2023-02-29 is no date"},
	{"equals sign", head + "a: [test, x, =, y]\n", "line 2: "},
	{"merge of a text", head + "a:\n  <<: b\n", "line 3: "},
	{"template without its first line", head + "hostname: {{ v1.name }}\n", "line 2: a key is"},
	{"two documents", head + "a: b\n---\nc: d\n", "line 3: a second document"},
	{"list", head + "- a\n", "line 2: cloud-init needs keys"},
	{"text", head + "packages=nginx\n", "line 2: cloud-init needs keys"},
	{"network", head + "a: b\nnetwork:\n  version: 2\n", "line 3: cloud-init takes no network settings from user-data; use --network-config"},
	{"network by a merge", head + "a: &x {network: {}}\n<<: *x\n", "--network-config"},
	{"file for the network", head + "version: 2\nethernets: {}\n", "--network-config"},
	{"broken patch", "#cloud-config-jsonp\n[{]", "JSON"},

	{"gzip", compress(head + "a: b\n"), ""},
	{"gzip, slip", compress(slip), "line 5: "},
	{"gzip, cut", compress(slip)[:30], "cannot be unpacked"},
	{"gzip, endless", compress(head + strings.Repeat("#", 1<<23)), "more than"},

	{"MIME", joinParts("text/cloud-config", "a: b", "text/x-shellscript", "#!/bin/sh", "text/plain", head), ""},
	{"MIME without its end", strings.TrimSuffix(joinParts("text/cloud-config", "a: b"), "--==b==--\n"), ""},
	{"MIME from a mailbox", "From nobody Mon Jan  4\n" + joinParts("text/cloud-config", "a: b"), ""},
	{"MIME with a handler", joinParts("text/part-handler", "#part-handler", "text/mine", "x"), ""},
	{"MIME, slip", joinParts("text/x-shellscript", "#!/bin/sh", "text/cloud-config", slip), "line 15: "},
	{"MIME, slip called a script", joinParts("text/x-shellscript", slip), "line 11: "},
	{"MIME, slip in base64", joinParts("text/cloud-config"+inBase64, encode(slip)), "line 5 of the part at line 5: "},
	{"MIME, slip in gzip", joinParts("application/x-gzip"+inBase64, encode(compress(slip))), "line 5 of the part at line 5: "},
	{"MIME, unknown type", joinParts("text/yaml", head+"a: b"), "the type text/yaml"},
	{"MIME, other boundary", strings.Replace(joinParts("text/cloud-config", "a: b"), "==b==", "c", 1), "boundary"},
	{"MIME without its version", strings.Replace(joinParts("text/cloud-config", "a: b"), "MIME-Version: 1.0\n", "", 1), "MIME-Version"},

	{"archive", "#cloud-config-archive\n- \"#!/bin/sh\"\n- content: 'a: b'\n- {type: text/cloud-boothook, content: x}\n", ""},
	{"archive that is no list", "#cloud-config-archive\na: b\n", "line 2: "},
	{"archive, slip", "#cloud-config-archive\n- content: |\n    a: b\n    c:\td\n", "line 4: YAML takes no tab"},
	{"archive, content is no text", "#cloud-config-archive\n- content:\n    a: b\n", "line 3: "},
	{"archive with an include", "#cloud-config-archive\n- '#include https://example.org'\n", "would ignore"},

	{"template", jinja + head + "a: {{ v1.x }}\nb: \"{{ v1['y'] }}\" {# c #}\n", ""},
	{"template with branches", jinja + head + "{% if x %}\na: [\n{% else %}\na: [b,\n{% endif %}\n c]\n", ""},
	{"template that writes keys", jinja + head + "a: b\n{{ more }}\n", ""},
	{"template with raw text", jinja + "#!/bin/bash\n{% raw %}${#a[@]}{% endraw %}\n", ""},
	{"template, slip", jinja + slip + "a: {{ b }}\n", "line 6: "},
	{"template, network in a branch", jinja + head + "{% if x %}\nnetwork: {}\n{% endif %}\n", "line 4: cloud-init takes no network"},
	{"template without a second line", jinja + "a: b\n", "line 2: cloud-init would ignore"},
	{"template, open comment", jinja + "#!/bin/bash\necho ${#a[@]}\n", "line 3: jinja finds no end of {#"},
	{"template after a blank line", "\n" + jinja + head, "line 1: "},
	{"template without the space", "## template:jinja\n" + head, "line 1: "},
}

func TestUserData(t *testing.T) {
	for _, c := range userDataCases {
		_, err := Read(Options{UserDataFile: writeFile(t, c.text)})
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
	}
}
