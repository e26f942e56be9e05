package qemucheck

import (
	"strings"
	"testing"
)

// FuzzDecode: the version is shown to people, so nothing but a version gets through.
func FuzzDecode(f *testing.F) {
	f.Add([]byte(`{"session":"1-1","qemu":"11.1.4","rebooted":true,"later":1}`))
	f.Add([]byte(`{"qemu":"11.1.4\u001b[2J"}`))
	f.Add([]byte(`{"qemu":"11.1.4\n"}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		if n, err := DecodeNotice(body); strings.Trim(n.QEMU, "0123456789.") != "" || err != nil && n != (Notice{}) {
			t.Errorf("%+v, %v", n, err)
		}
	})
}
