package proxy

import (
	"bytes"
	"encoding/hex"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"colod/compare"
)

// TestLogHoldsNoPayload: the log says where the copies differ, but not the bytes that differ.
func TestLogHoldsNoPayload(t *testing.T) {
	const secret = "id=6f1d0c5a9b"
	var log bytes.Buffer
	p := bareProxy(rolePrimary)
	p.few = zerolog.New(&log)
	p.log = p.few
	out := p.pri.engine.Out()
	out.Divergences = append(out.Divergences, compare.Divergence{ID: 1, Reason: compare.ReasonPayload, Exact: true, Position: 4711,
		Primary: []byte(secret), Secondary: []byte(secret), PrimaryAround: []byte(secret), SecondaryAround: []byte(secret)})
	p.pri.applyDecisions(p)
	if s := log.String(); !strings.Contains(s, `"position":4711`) || strings.Contains(s, secret) || strings.Contains(s, hex.EncodeToString([]byte(secret))) {
		t.Errorf("log: %s", s)
	}
}
