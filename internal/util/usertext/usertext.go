// Package usertext reads text files as people save them: with a byte order
// mark, in UTF-16, with the line ends of any system. It also reads sizes, durations,
// choices and lists as people type them. What cannot be read for certain is refused by name.
package usertext

import (
	"bytes"
	"fmt"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Error says why a text cannot be read.
type Error struct {
	Line int    // from 1; 0 if it is the whole file
	What string // what is wrong
	Cure string // what to do
}

func (e *Error) Error() string {
	if e.Line > 0 {
		return fmt.Sprintf("line %d: %s; %s", e.Line, e.What, e.Cure)
	}
	return e.What + "; " + e.Cure
}

const cure = "save the file as UTF-8"

// Decode returns the text as UTF-8 without a byte order mark, with \n at the end of lines. The
// error is an *Error. With some bytes of another character set there is a text and an error: for
// who reads only ASCII of it, the text will do.
func Decode(data []byte) ([]byte, error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(encoding.Nop.NewDecoder()), data)
	if err != nil {
		return nil, &Error{What: fmt.Sprintf("the text cannot be decoded: %v", err), Cure: cure}
	}
	text = bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n"))
	text = bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))
	if i := bytes.IndexByte(text, 0); i >= 0 {
		// A letter of ASCII has one zero byte in UTF-16, three in UTF-32.
		if head := data[:min(len(data), 4096)]; bytes.Count(head, []byte{0}) >= len(head)/4 {
			return nil, &Error{What: "the text is UTF-16 without a byte order mark, or UTF-32", Cure: cure}
		}
		return nil, &Error{Line: line(text, i), What: "there is a zero byte", Cure: "is this a text file?"}
	}
	for i := 0; i < len(text); {
		r, n := utf8.DecodeRune(text[i:])
		if r == utf8.RuneError && n == 1 {
			return text, &Error{Line: line(text, i), What: fmt.Sprintf("the byte %#02x is not UTF-8, but of another character set such as Latin-1", text[i]), Cure: cure}
		}
		i += n
	}
	return text, nil
}

func line(text []byte, at int) int { return 1 + bytes.Count(text[:at], []byte("\n")) }
