package etcd

import (
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"fmt"

	"colod/coordinator/witness"
)

// This file is the format of a VM's ownership record in etcd. A swap replaces the record (swap.go),
// and stores a random token with it. By that token a host recognizes its own swap after a lost
// answer.

// maxRecord bounds a record's value, in bytes.
const maxRecord = 16 << 10

// envelope is the value of a record's key, readable with etcdctl. Its unknown fields are treated
// like those of the record: see [witness.RecordFormat].
type envelope[R any] struct {
	Format string `json:"format"`
	Record R      `json:"record"`
	Writer string `json:"writer"` // token of the swap
}

// stored is an envelope whose record is decoded.
type stored = envelope[witness.Record]

func encodeRecord(r witness.Record, writer string) ([]byte, error) {
	data, err := json.Marshal(stored{Format: witness.RecordFormat, Record: r, Writer: writer})
	if err != nil {
		return nil, fmt.Errorf("encode record: %w", err)
	}
	if len(data) > maxRecord {
		return nil, fmt.Errorf("encode record: %d bytes, at most %d allowed", len(data), maxRecord)
	}
	return data, nil
}

// decodeRecord is the reverse of encodeRecord. why is "" if data is a valid record of the VM.
func decodeRecord(data []byte, vm string) (s stored, why string) {
	if len(data) > maxRecord {
		return s, fmt.Sprintf("it is larger than %d bytes", maxRecord)
	}
	var raw envelope[jsontext.Value]
	if err := jsonv2.Unmarshal(data, &raw); err != nil {
		return s, "it is not a record: " + err.Error()
	}
	if raw.Format != witness.RecordFormat {
		return s, fmt.Sprintf("its format is %q, not %q: not a record, or of a newer colod", raw.Format, witness.RecordFormat)
	}
	r, err := witness.DecodeRecord(raw.Record, vm)
	if err != nil {
		return s, err.Error()
	}
	s = stored{Format: raw.Format, Record: r, Writer: raw.Writer}
	if s.Writer == "" {
		return s, "it does not say which swap wrote it"
	}
	return s, ""
}

// checkSwap refuses a swap that no correct caller asks for.
func checkSwap(prev, next witness.Record) error {
	if err := checkName("pair", next.VM); err != nil {
		return err
	}
	return witness.CheckSwap(prev, next)
}
