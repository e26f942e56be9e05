package report

import (
	"bytes"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"
)

// This file shows the primary's and the secondary's output as lines of text, and marks the words
// that differ.

// isText reports whether people read the bytes better as text than as numbers. The messages of a
// database have binary lengths between their values, so what differs decides too.
func (b *Bytes) isText() bool {
	printable := func(part []byte) (n int) {
		for _, c := range part {
			if c >= ' ' && c < 0x7f || c == '\r' || c == '\n' || c == '\t' {
				n++
			}
		}
		return n
	}
	at := min(max(b.At, 0), len(b.Primary))
	near := b.Primary[max(at-12, 0):min(at+1, len(b.Primary))]
	return len(near) > 0 && (10*printable(b.Primary) >= 9*len(b.Primary) || len(near) > 12 && printable(near) == len(near))
}

// textLine is a line of one side in printable ASCII. marks has a ^ for each byte of a word that
// differs.
type textLine struct{ text, marks []byte }

// splitSides returns the lines of both sides, pair by pair. Words are compared by their place in
// the line, so that a longer one does not mark all that follows. Hidden bytes look equal, and there
// the stored ranges decide.
func splitSides(b *Bytes) (rows [][2]textLine) {
	sides := [2][][]byte{slices.Collect(bytes.Lines(b.Primary)), slices.Collect(bytes.Lines(b.Secondary))}
	var offsets [2]int
	var words [2][][]byte
	for n := range max(len(sides[0]), len(sides[1])) {
		var row [2]textLine
		for i, lines := range sides {
			if words[i] = words[i][:0]; n < len(lines) {
				row[i] = textLine{make([]byte, 0, len(lines[n])), make([]byte, 0, len(lines[n]))}
				words[i] = appendWords(words[i], lines[n])
			}
		}
		for k := range max(len(words[0]), len(words[1])) {
			differs := k >= min(len(words[0]), len(words[1])) || !bytes.Equal(words[0][k], words[1][k])
			if from := offsets[0]; !differs && from == offsets[1] {
				differs = slices.ContainsFunc(b.Different, func(d [2]int) bool { return d[0] < from+len(words[0][k]) && d[1] > from })
			}
			for i := range row {
				if k < len(words[i]) {
					offsets[i] += len(words[i][k])
					row[i].add(bytes.TrimRight(words[i][k], "\r\n"), differs)
				}
			}
		}
		rows = append(rows, row)
	}
	return rows
}

// listDifferentRows returns the first rows of splitSides that have a mark.
func listDifferentRows(b *Bytes, limit int) [][2]textLine {
	rows := slices.DeleteFunc(splitSides(b), func(row [2]textLine) bool { return !slices.Contains(slices.Concat(row[0].marks, row[1].marks), '^') })
	return rows[:min(len(rows), limit)]
}

// appendWords adds the words of a line. A word is a run of ASCII letters, digits and underscores,
// or any other single character.
func appendWords(words [][]byte, line []byte) [][]byte {
	for len(line) > 0 {
		n := 0
		for n < len(line) && (letter(line[n]) || digit(line[n]) || line[n] == '_') {
			n++
		}
		if n == 0 {
			_, n = utf8.DecodeRune(line)
		}
		words, line = append(words, line[:n]), line[n:]
	}
	return words
}

func (l *textLine) add(word []byte, differs bool) {
	mark := byte(' ')
	if differs {
		mark = '^'
	}
	for _, c := range word {
		l.text, l.marks = append(l.text, dumpByte{Value: c, There: true}.text()), append(l.marks, mark)
	}
}

// sideWidth lets both sides fit into 100 columns.
const sideWidth = 46

// writeSides writes the sides beside each other: the first lines that are equal, and that differ.
func writeSides(w io.Writer, b *Bytes, equal, different int) {
	write := func(left, right []byte) {
		fmt.Fprintln(w, strings.TrimRight(fmt.Sprintf("    %-*s | %s", sideWidth, left, right), " "))
	}
	write([]byte("PRIMARY"), []byte("SECONDARY"))
	for _, row := range splitSides(b) {
		for at := 0; at == 0 || at < max(len(row[0].text), len(row[1].text)); at += sideWidth {
			cut := func(b []byte) []byte { return b[min(at, len(b)):min(at+sideWidth, len(b))] }
			if !slices.Contains(slices.Concat(cut(row[0].marks), cut(row[1].marks)), '^') {
				if equal--; equal >= 0 {
					write(cut(row[0].text), cut(row[1].text))
				}
			} else if different--; different >= 0 {
				write(cut(row[0].text), cut(row[1].text))
				write(cut(row[0].marks), cut(row[1].marks))
			}
		}
	}
}
