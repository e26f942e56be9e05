package setup

import "testing"

// FuzzParseCode: what a person has typed is refused, or it is a code that is shown and read again
// as the same one.
func FuzzParseCode(f *testing.F) {
	f.Add(Code{Role: Host, Address: "192.0.2.1:7419"}.String())
	f.Add(Code{Role: Witness, Address: "[2001:db8::1]:7500"}.String())
	f.Add("HOST@192.0.2.1/")
	f.Fuzz(func(t *testing.T, text string) {
		c, err := ParseCode(text)
		if err != nil {
			return
		}
		if again, err := ParseCode(c.String()); err != nil || again.String() != c.String() || again.pin != c.pin || again.secret != c.secret {
			t.Errorf("%q is %s, and again %s, %v", text, c, again, err)
		}
	})
}
