package cloudinit

import (
	"strings"
	"testing"
)

func TestLogin(t *testing.T) {
	const admin, withKey = "users:\n  - name: admin\n", "    ssh_authorized_keys: [" + key + "]\n"
	named := func(user string) Login { return Login{LoginNamed, user} }
	standard, unknown := Login{Kind: LoginDefault}, Login{Kind: LoginUnknown}
	for _, c := range []struct {
		text    string
		noKey   bool // no --ssh-key is given
		want    Login
		refusal string
	}{
		{text: head + "packages: [nginx]\nruncmd: [date]\n", want: standard},
		{text: head + admin + "  - default\n", want: standard},
		{text: head + "users: admin, default\n", want: standard},
		{text: head + "users: {default: true}\n", want: standard},
		{text: head + "users: [{shell: /bin/sh}]\n", want: standard},
		{text: head + admin + "users: [default]\n", want: standard},
		{text: head + admin + "user: alice\n", want: named("alice")},
		{text: head + "user: {name: alice}\n", want: named("alice")},
		{text: head + "system_info: {default_user: {name: alice}}\n", want: named("alice")},
		{text: head + admin + "disable_root: no\n", want: named("root")},
		{text: head + admin + withKey, want: named("admin")},
		{text: head + "user: 'a; b'\n", want: unknown},

		{text: head + admin, refusal: "add the item - default"},
		{text: head + "users: [{name: debian}]\n", refusal: "lack default"},
		{text: head + "users: []\n", refusal: "lack default"},
		{text: head + "users:\n", refusal: "lack default"},
		{text: head + "users: {default: false}\n", refusal: "lack default"},
		{text: head + admin + "    ssh_authorized_keys: [" + rsaKey + "]\n", refusal: "lack default"},
		{text: head + "allow_public_ssh_keys: false\n", refusal: "allow_public_ssh_keys"},
		{text: compress(head + admin), refusal: "lack default"},
		{text: joinParts(typeConfig, "users: [default]", typeConfig, admin), refusal: "lack default"},
		{text: jinja + head + "users:\n  - name: {{ v1.name }}\n", refusal: "lack default"},

		{text: joinParts(typeConfig, "users: [default]", typeConfig, admin+"merge_how: list(append)+dict()"), want: unknown},
		{text: joinParts(typeConfig, admin, typeInclude, "https://example.org"), want: unknown},
		{text: "#!/bin/sh\nuserdel debian\n", want: unknown},
		{text: jinja + head + "user: {{ v1.name }}\n", want: unknown},
		{text: jinja + head + "users:\n  - {{ v1.name }}\n", want: unknown},
		{text: jinja + head + "{% if x %}\n" + admin + "{% endif %}\n", want: unknown},

		{noKey: true, text: head, want: Login{Kind: LoginNoKey}},
		{noKey: true, text: head + "password: a\n", want: Login{Kind: LoginNoKey}},
		{noKey: true, text: head + "password: a\nssh_pwauth: yes\n", want: standard},
		{noKey: true, text: head + "ssh_authorized_keys: [a]\n", want: standard},
		{noKey: true, text: head + admin + "ssh_authorized_keys: [a]\n", want: Login{Kind: LoginNobody}},
		{noKey: true, text: head + admin + withKey + "  - default\n", want: named("admin")},
		{noKey: true, text: head + admin + "ssh_pwauth: true\n", want: unknown},
	} {
		o := Options{UserDataFile: writeFile(t, c.text)}
		if !c.noKey {
			o.KeyFiles = []string{writeFile(t, key)}
		}
		switch s, err := Read(o); {
		case (err == nil) != (c.refusal == ""), err != nil && !strings.Contains(err.Error(), c.refusal):
			t.Errorf("%q: %v, want %q", c.text, err, c.refusal)
		case err == nil && s.Login != c.want:
			t.Errorf("%q: %+v, want %+v", c.text, s.Login, c.want)
		}
	}
}
