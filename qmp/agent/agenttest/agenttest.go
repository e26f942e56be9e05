// Package agenttest is a fake guest agent for unit tests: a unix socket that speaks as much of the
// protocol of qemu-ga as a client needs. What a real agent does is tested with a real agent.
package agenttest

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"testing"

	"colod/internal/test/conntest"
)

// Agent answers commands. A nil answer with a nil error is an empty object; [Silent] is no answer
// at all.
type Agent func(name string, args json.RawMessage) (any, error)

// Silent is the answer of an agent that does not answer.
type Silent struct{}

// ErrDisabled is the answer to a command that is forbidden, or not allowed during a freeze.
var ErrDisabled = errors.New("the command has been disabled")

// Serve listens on a new unix socket until the end of the test and returns its path. As behind
// QEMU's port there is one agent, however often a client connects: what it has read of a command
// stays.
func Serve(t testing.TB, answer Agent) string {
	t.Helper()
	var rest []byte
	return conntest.ServeUnix(t, "agent", func(c net.Conn) { rest = serve(c, rest, answer) })
}

// Pipe connects to the agent without a socket, as a test in a bubble of package synctest must.
func Pipe(answer Agent) func(context.Context) (net.Conn, error) {
	return func(context.Context) (net.Conn, error) {
		near, far := net.Pipe()
		go func() {
			defer far.Close()
			serve(far, nil, answer)
		}()
		return near, nil
	}
}

func refuse(c net.Conn, why string) {
	desc, _ := json.Marshal(why) // a string can always be marshalled
	fmt.Fprintf(c, `{"error": {"class": "GenericError", "desc": %s}}`+"\n", desc)
}

// serve answers on one connection. rest is the beginning of a line that came on the connection
// before.
func serve(c net.Conn, rest []byte, answer Agent) []byte {
	r := bufio.NewReader(c)
	for {
		line, err := r.ReadBytes('\n')
		line = append(rest, line...)
		if err != nil {
			return line
		}
		rest = nil
		if i := bytes.LastIndexByte(line, 0xff); i >= 0 {
			line = line[i+1:]
		}
		var m struct {
			Execute   string          `json:"execute"`
			Arguments json.RawMessage `json:"arguments"`
		}
		if err := json.Unmarshal(line, &m); err != nil {
			refuse(c, "JSON parse error, "+err.Error())
			continue
		}
		if m.Execute == "guest-sync-delimited" {
			var id struct{ ID int64 }
			_ = json.Unmarshal(m.Arguments, &id)
			fmt.Fprintf(c, "\xff{\"return\": %d}\n", id.ID)
			continue
		}
		v, err := answer(m.Execute, m.Arguments)
		if _, silent := v.(Silent); silent {
			continue
		}
		if errors.Is(err, ErrDisabled) {
			fmt.Fprintf(c, `{"error": {"class": "CommandNotFound", "desc": %q}}`+"\n", err)
			continue
		}
		if err != nil {
			refuse(c, err.Error())
			continue
		}
		if v == nil {
			v = struct{}{}
		}
		text, _ := json.Marshal(v)
		fmt.Fprintf(c, `{"return": %s}`+"\n", text)
	}
}
