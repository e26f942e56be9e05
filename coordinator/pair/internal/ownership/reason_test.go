package ownership

import "testing"

// TestStoredReasons pins the texts that witnesses hold. If it fails, hosts misread a VM's stored
// record: change the code, not this table.
func TestStoredReasons(t *testing.T) {
	for _, c := range []struct {
		written, stored string
		want            Reason
	}{
		{FormatResume("b is lost"), "the guest is to go on: b is lost", Reason{Resume: true, Text: "b is lost"}},
		{FormatReleased("a"), "released on a", Reason{Released: true}},
		{FormatDeleted("ended"), "deleted by an operator: ended", Reason{Deleted: true}},
		{FormatHandover("a", "switchover"), "a hands over: switchover", Reason{HandedOverBy: "a"}},

		// Only the outermost mark counts.
		{FormatDeleted(FormatReleased("a")), "deleted by an operator: released on a", Reason{Deleted: true}},
		{FormatResume(FormatHandover("a", "x")), "the guest is to go on: a hands over: x", Reason{Resume: true, Text: "a hands over: x"}},
		{"protected by b", "protected by b", Reason{}},
	} {
		if c.written != c.stored {
			t.Errorf("wrote %q, want %q", c.written, c.stored)
		}
		if !c.want.Resume {
			c.want.Text = c.stored
		}
		if got := ParseReason(c.stored); got != c.want {
			t.Errorf("%q decodes as %+v, want %+v", c.stored, got, c.want)
		}
	}
}
