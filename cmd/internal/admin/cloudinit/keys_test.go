package cloudinit

import (
	"strings"
	"testing"
)

// makeKey returns a public key whose data are the type and the fields.
func makeKey(kind string, fields ...string) string {
	data := ""
	for _, field := range append([]string{kind}, fields...) {
		data += string([]byte{0, 0, byte(len(field) >> 8), byte(len(field))}) + field
	}
	return kind + " " + encode(data)
}

var rsaKey = makeKey("ssh-rsa", "\x01\x00\x01", strings.Repeat("n", 385))

var keyCases = []struct{ name, text, want string }{
	{"several", "# two\n" + key + "\n\n" + rsaKey + " Jürgen's\tlaptop 🔑\n", ""},
	{"options", `from="192.0.2.1",command="echo a b" ` + key, ""},
	{"token", makeKey("sk-ssh-ed25519@openssh.com", strings.Repeat("k", 32), "ssh:"), ""},
	{"private", "-----BEGIN OPENSSH PRIVATE KEY-----\n", "private key"},
	{"none", "# none\n", "it has no key"},
	{"large", strings.Repeat("#", maxFile+1), "more than"},
	{"other form", key + "\n---- BEGIN SSH2 PUBLIC KEY ----\n", "line 2 is no public key"},
	{"cut at a group of base64", rsaKey[:208], "line 1 has only a part of a key"},
	{"cut elsewhere", key + "\n" + rsaKey[:209], "line 2 has only a part of a key"},
	{"cut between fields", makeKey("ecdsa-sha2-nistp256", "nistp256"), "only a part"},
	{"DEL in the comment", key + " a\x7fb", "line 1 has the control character U+007F"},
	{"line separator in the comment", key + " a\u2028b", "U+2028"},
	{"two in one line", key + " alice" + rsaKey, "two keys"},
	{"certificate", makeKey("ssh-ed25519-cert-v01@openssh.com", strings.Repeat("c", 64)), "certificate"},
}

func TestKeys(t *testing.T) {
	for _, c := range keyCases {
		_, err := Read(Options{KeyFiles: []string{writeFile(t, c.text)}})
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
	}
}
