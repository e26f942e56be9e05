package need

import (
	"fmt"
	"testing"
)

// outcome notes how a test would have ended.
type outcome struct {
	testing.TB
	end string
}

func (o *outcome) Skipf(format string, a ...any)  { o.end = "skip: " + fmt.Sprintf(format, a...) }
func (o *outcome) Fatalf(format string, a ...any) { o.end = "fail: " + fmt.Sprintf(format, a...) }

func TestSkipBecomesAFailureUnderMake(t *testing.T) {
	const reason = "needs the program no-such-program: sudo make setup installs it"
	for _, c := range []struct{ strict, program, want string }{
		{"", "sh", ""}, {"1", "sh", ""},
		{"", "no-such-program", "skip: " + reason}, {"1", "no-such-program", "fail: " + reason},
	} {
		t.Setenv("COLOD_STRICT", c.strict)
		o := outcome{TB: t}
		if Programs(&o, c.program); o.end != c.want {
			t.Errorf("%+v: got %q", c, o.end)
		}
	}
}
