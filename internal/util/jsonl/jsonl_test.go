package jsonl

import (
	"errors"
	"fmt"
	"io"
	"iter"
	"strings"
	"testing"
	"testing/iotest"
)

type rec struct{ N int }

func collect(all iter.Seq2[rec, error]) string {
	var got []string
	for r, err := range all {
		if err != nil {
			got = append(got, err.Error())
		} else {
			got = append(got, fmt.Sprint(r.N))
		}
	}
	return strings.Join(got, "; ")
}

func TestRead(t *testing.T) {
	const most = 64
	fits := `{"N":5}` + strings.Repeat(" ", most-8)
	for name, c := range map[string]struct{ text, want, whole string }{
		"nothing":           {"", "", ""},
		"records":           {"{\"N\":1}\n{\"N\":2}\n", "1; 2", "1; 2"},
		"from Windows":      {"{\"N\":1}\r\n\r\n{\"N\":2}", "1; 2", "1; 2"},
		"no JSON":           {"{\"N\":1}\nx\n{\"N\":2}\n", "1; line 2: invalid character 'x' looking for beginning of value; 2", "1; 2"},
		"another type":      {"{\"N\":\"1\"}\n[]\n\x00\n{\"N\":2}\n", "*", "2"},
		"cut off":           {"{\"N\":1}\n{\"N\":", "1; line 2: unexpected end of JSON input", "1"},
		"as long as may be": {fits + "\n{\"N\":2}\n", "5; 2", "5; 2"},
		"too long":          {fits + " \n{\"N\":2}\n", "line 1: it is longer than 64 bytes; 2", "2"},
		"far too long":      {"{\"N\":1}\n" + strings.Repeat("z", 5*most) + "\n{\"N\":2}\n", "1; line 2: it is longer than 64 bytes; 2", "1; 2"},
		"too long, cut off": {strings.Repeat("z", 5*most), "line 1: it is longer than 64 bytes", ""},
	} {
		for _, r := range []io.Reader{strings.NewReader(c.text), iotest.OneByteReader(strings.NewReader(c.text))} {
			if got := collect(Read[rec](r, most)); c.want != "*" && got != c.want {
				t.Errorf("%s: %q, want %q", name, got, c.want)
			}
		}
		if got := collect(Whole[rec](strings.NewReader(c.text), most)); got != c.whole {
			t.Errorf("%s: whole are %q, want %q", name, got, c.whole)
		}
	}
}

// TestReadError: an error of reading is no broken line.
func TestReadError(t *testing.T) {
	broken := errors.New("the disk is broken")
	in := func() io.Reader {
		return io.MultiReader(strings.NewReader("{\"N\":1}\n{\"N\":"), iotest.ErrReader(broken))
	}
	if got := collect(Read[rec](in(), 64)); got != "1; the disk is broken" {
		t.Error(got)
	}
	if got := collect(Whole[rec](in(), 64)); got != "1; the disk is broken" {
		t.Error(got)
	}
	for range Read[rec](in(), 64) {
		break
	}
}
