package placement

import "testing"

func TestChooseCPU(t *testing.T) {
	all := Facts{Name: "a", QEMU: "7.2.22", Guests: []string{"Westmere", "Nehalem", "qemu64"}}
	for _, c := range []struct {
		name, want string
		other      Facts
	}{
		{"alike", "Westmere", all},
		{"without AES", "Nehalem", Facts{Name: "b", QEMU: "10.0.2", Guests: []string{"Nehalem", "qemu64"}}},
		{"old processor", "qemu64", Facts{Name: "b", QEMU: "7.2.22", Guests: []string{"qemu64"}}},
		{"no models", "qemu64", Facts{Name: "b", QEMU: "7.2.22"}},
		{"not known yet", "Westmere", Facts{Name: "b"}},
	} {
		if got := ChooseCPU([]Facts{all, c.other}); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}
