package cloudinit

import (
	"bytes"
	"testing"
)

// FuzzUserData: what goes on the CD is accepted again, and a named user can be printed.
func FuzzUserData(f *testing.F) {
	for _, c := range userDataCases {
		if len(c.text) < 1<<10 {
			f.Add([]byte(c.text))
		}
	}
	f.Add([]byte(head + "user: a\nusers: [default, {name: b, ssh_authorized_keys: [c]}]\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		written, u, err := readUserData(data)
		if err != nil {
			return
		}
		if login, _ := u.findLogin(nil); login.Kind == LoginNamed && !userName().MatchString(login.User) {
			t.Errorf("the user %q", login.User)
		}
		if _, _, err := readUserData(written); err != nil {
			t.Errorf("%q: %v", written, err)
		}
	})
}

// FuzzKeys: no accepted key breaks the meta-data.
func FuzzKeys(f *testing.F) {
	for _, c := range keyCases {
		f.Add([]byte(c.text[:min(len(c.text), 1<<10)]))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		keys, _ := parseKeys(data)
		if _, err := parseYAML(text{body: string(formatMetaData("web", keys))}); err != nil {
			t.Error(err)
		}
	})
}

func FuzzNetworkFile(f *testing.F) {
	for _, c := range networkCases {
		f.Add(c.text)
	}
	f.Fuzz(func(t *testing.T, body string) {
		file, err := parseNetworkFile(body)
		if err != nil {
			return
		}
		file.describeDoubt()
		if _, err := parseNetworkFile(file.body); err != nil {
			t.Errorf("the CD gets %q: %v", file.body, err)
		}
	})
}

func FuzzStoredCD(f *testing.F) {
	cd := writeCD(f)
	f.Add(uint16(0), []byte{1})
	f.Fuzz(func(_ *testing.T, at uint16, damage []byte) {
		damaged := bytes.Clone(cd)
		copy(damaged[16*2048+int(at)%(len(cd)-16*2048):], damage)
		readNetworkOfCD(bytes.NewReader(damaged))
	})
}
