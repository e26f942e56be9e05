package qmp

import (
	"maps"
	"strings"
	"testing"
)

// network is what QEMU 7.2 says of a card with a tap of its own name, one with a tap that it was
// given, and one with none.
const network = "nic0: index=0,type=nic,model=virtio-net-pci,macaddr=52:54:00:12:34:56\r\n" +
	" \\ net0: index=0,type=tap,ifname=vm0,script=no,downscript=no\r\n" +
	"net1: index=0,type=nic,model=virtio-net-pci,macaddr=52:54:00:AB:34:57\r\n" +
	" \\ hostnet1: index=0,type=tap,fd=33\r\n" +
	"nic2: index=0,type=nic,model=virtio-net-pci,macaddr=52:54:00:12:34:58\r\n" +
	" \\ u: index=0,type=user,net=10.0.2.0,restrict=off\r\n"

func TestCardTaps(t *testing.T) {
	got := cardTaps(network, func(fd string) string {
		if fd == "33" {
			return tapOf("pos:\t0\nflags:\t0104002\nmnt_id:\t27\niff:\tvnet7\n")
		}
		return ""
	})
	if want := map[string]string{"52:54:00:12:34:56": "vm0", "52:54:00:ab:34:57": "vnet7"}; !maps.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

func FuzzCardTaps(f *testing.F) {
	f.Add(network)
	f.Add("a: type=tap,ifname=x\na: type=nic\n: ,,==")
	f.Fuzz(func(t *testing.T, text string) {
		for card, tap := range cardTaps(text, func(string) string { return "" }) {
			if card == "" || tap == "" || !strings.Contains(text, tap) {
				t.Errorf("card %q is on tap %q", card, tap)
			}
		}
	})
}
