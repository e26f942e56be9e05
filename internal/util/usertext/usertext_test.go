package usertext

import (
	"errors"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"colod/internal/test/must"
)

func TestDecode(t *testing.T) {
	const text = "node: a # Büro\nlisten: x\n"
	utf16 := func(e unicode.Endianness, b unicode.BOMPolicy, s string) string {
		out, err := unicode.UTF16(e, b).NewEncoder().String(s)
		must.OK(t, err)
		return out
	}
	for name, in := range map[string]string{
		"plain": text, "mark": "\ufeff" + text, "Windows": strings.ReplaceAll(text, "\n", "\r\n"), "old Mac": strings.ReplaceAll(text, "\n", "\r"),
		"UTF-16 LE": utf16(unicode.LittleEndian, unicode.UseBOM, text), "UTF-16 BE": utf16(unicode.BigEndian, unicode.UseBOM, text),
		"Notepad's Unicode": utf16(unicode.LittleEndian, unicode.UseBOM, strings.ReplaceAll(text, "\n", "\r\n")),
	} {
		if got, err := Decode([]byte(in)); err != nil || string(got) != text {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
	for _, c := range []struct {
		in, want string
		line     int
		text     string
	}{
		{utf16(unicode.LittleEndian, unicode.IgnoreBOM, text), "UTF-16 without a byte order mark", 0, ""},
		{"\xff\xfe\x00\x00n\x00\x00\x00o\x00\x00\x00", "or UTF-32", 0, ""},
		{"node: a\r\n# B\xfcro\r\n", "the byte 0xfc is not UTF-8, but of another character set such as Latin-1; save the file as UTF-8", 2, "node: a\n# B\xfcro\n"},
		{strings.Repeat("x", 100) + "\n\x00", "zero byte", 2, ""},
	} {
		got, err := Decode([]byte(c.in))
		var e *Error
		if !errors.As(err, &e) || e.Line != c.line || !strings.Contains(err.Error(), c.want) || e.Cure == "" || string(got) != c.text {
			t.Errorf("%q: %q, %v, want %s in line %d", c.in, got, err, c.want, c.line)
		}
	}
}
