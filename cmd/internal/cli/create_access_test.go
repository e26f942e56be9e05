package cli

import (
	"net/netip"
	"strings"
	"testing"

	"colod/cmd/internal/admin/cloudinit"
)

func TestDescribeAccess(t *testing.T) {
	standard := cloudinit.Login{Kind: cloudinit.LoginDefault}
	for _, c := range []struct {
		image string
		login cloudinit.Login
		want  string
	}{
		{"/srv/debian-13-genericcloud-amd64.qcow2", standard, "log in with ssh debian@192.0.2.10\nThe user's name is a guess"},
		{"AlmaLinux-9-GenericCloud.qcow2", standard, "ssh almalinux@"},
		{"nocloud_alpine-3.21.qcow2", standard, "ssh alpine@"},
		{"archive.qcow2", standard, "ssh USER@"},
		{"debian-13.raw", cloudinit.Login{Kind: cloudinit.LoginNamed, User: "admin"}, "ssh admin@"},
		{"debian-13.raw", cloudinit.Login{Kind: cloudinit.LoginUnknown}, "ssh USER@192.0.2.10\nUSER depends on your user-data"},
		{"debian-13.raw", cloudinit.Login{Kind: cloudinit.LoginNoKey}, "refuses ssh debian@192.0.2.10"},
		{"debian-13.raw", cloudinit.Login{Kind: cloudinit.LoginNobody}, "no user a key"},
	} {
		o := createOptions{image: c.image}
		if got := o.describeAccess(&cloudinit.Seed{Login: c.login, LoginAddress: netip.MustParseAddr("192.0.2.10")}); !strings.Contains(got, c.want) {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
