package server

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"colod/coordinator/api"
)

// streamProgress answers a request whose work takes long, with a stream of JSON lines: the
// progress, and then the result or the error. do does the work, and reports its progress to the
// function that it gets. line makes one line from a progress, a result or an error's text. e goes
// into the audit log.
//
// The work is cancelled when the request ends. An error before the first line is an ordinary
// refusal.
func streamProgress[P, R any](s *Server, w http.ResponseWriter, r *http.Request, e api.AuditEntry, line func(*P, *R, string) any,
	do func(context.Context, func(P)) (*R, error),
) {
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	begun := false
	enc, flush := json.NewEncoder(w), http.NewResponseController(w).Flush
	say := func(a any) {
		if !begun {
			w.Header().Set("Content-Type", "application/x-ndjson")
			w.Header().Set("Cache-Control", "no-store")
			begun = true
		}
		if errors.Join(enc.Encode(a), flush()) != nil {
			cancel()
		}
	}
	e.Who = caller(r)
	var result *R
	err := s.audited(e, func(*api.AuditEntry) (err error) {
		result, err = do(ctx, func(p P) { say(line(&p, nil, "")) })
		return err
	})
	switch {
	case err == nil:
		say(line(nil, result, ""))
	case begun:
		say(line(nil, nil, err.Error()))
	default:
		refuse(w, http.StatusConflict, err.Error())
	}
}
