package agent

import (
	"bytes"
	"strings"
	"testing"
)

// FuzzRead: whatever a VM sends, the reply after the next line break is found.
func FuzzRead(f *testing.F) {
	for _, s := range []string{
		"", "\n", "\xff\n", `{"return": {}}` + "\n", `{"error": {"class": "GenericError", "desc": "x"}}`, `{"return": null}` + "\n" + `{"error": null}`,
		"\xff{\"return\": 7}\n", `{"return":`, "[]\n1\ntrue\n", strings.Repeat("x", maxReply), strings.Repeat("x", 2*maxReply+1) + "\n\xff",
	} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, sent []byte) {
		l := &link{replies: make(chan []byte, len(sent)+2), asked: make(chan struct{}, 1)}
		l.asked <- struct{}{}
		l.read(bytes.NewReader(append(bytes.Clone(sent), "\n\xff{\"return\": 42}\n"...)))
		close(l.replies)
		var last message
		for line := range l.replies {
			if m, ok := parse(line); ok {
				last = m
			}
		}
		if !last.number(42) {
			t.Errorf("after %.100q the reply is lost", sent)
		}
	})
}
