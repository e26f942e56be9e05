package server

import (
	"bytes"
	"encoding/json"
	"net/http"
	"strings"

	"colod/coordinator/config/policy"
	"colod/coordinator/server/web"
)

// The keys vm.args (QEMU's arguments) and vm.append (the kernel's command line) may hold a
// password. This file takes their values out of the responses to callers who may only read.

// addHiding wraps a handler, so that a caller with the role read gets no value of vm.args or
// vm.append. It works on the finished response, which may come from another host, and also on
// refusals. All that this role gets below /v1 has one JSON value per line.
func addHiding(pattern string, next http.HandlerFunc) http.HandlerFunc {
	if !strings.HasPrefix(pattern, "GET /v1/") {
		return next
	}
	return func(w http.ResponseWriter, r *http.Request) {
		if web.Caller(r.Context()).Role == web.Read {
			w = &hidingWriter{ResponseWriter: w}
		}
		next(w, r)
	}
}

// hidingWriter applies policy.HideArguments to each line. It sends only whole lines.
type hidingWriter struct {
	http.ResponseWriter
	pending []byte
}

func (w *hidingWriter) WriteHeader(status int) {
	w.Header().Del("Content-Length") // that of another host's response
	w.ResponseWriter.WriteHeader(status)
}

func (w *hidingWriter) Write(b []byte) (int, error) {
	w.pending = append(w.pending, b...)
	whole := bytes.LastIndexByte(w.pending, '\n') + 1
	for line := range bytes.Lines(w.pending[:whole]) {
		if err := w.writeLine(line); err != nil {
			return 0, err
		}
	}
	w.pending = w.pending[whole:]
	return len(b), nil
}

func (w *hidingWriter) writeLine(line []byte) error {
	if !policy.MayQuoteArguments(line) {
		_, err := w.ResponseWriter.Write(line)
		return err
	}
	var tree any
	decoder := json.NewDecoder(bytes.NewReader(line))
	decoder.UseNumber() // a float64 would round the IDs
	if err := decoder.Decode(&tree); err != nil {
		return err
	}
	return json.NewEncoder(w.ResponseWriter).Encode(policy.HideArguments(tree))
}

// Unwrap lets http.ResponseController flush a stream.
func (w *hidingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
