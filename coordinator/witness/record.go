package witness

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
)

// RecordFormat names the stored format of an ownership record, in a file and in etcd. A record
// with another name of its format is neither read nor replaced.
//
// A record may have fields that a host does not know. The host ignores them: a swap compares only
// the fields of [Record], and writes only those. So an added field must be safe to ignore, and to
// lose at any time. Any other change needs a new name of the format.
const RecordFormat = "colod-record-1"

// recordFields are the fields that every stored record has. Without this list, a record whose
// "standby" is misspelled would name no secondary, and its primary would release output alone.
var recordFields = []string{"pair", "generation", "speaker", "standby", "ended", "reason"}

// DecodeRecord reads the JSON of a stored ownership record of the named VM. It ignores unknown
// fields, and refuses a record in which a known field is missing, null or repeated.
func DecodeRecord(data []byte, vm string) (Record, error) {
	var r Record
	var fields map[string]jsontext.Value
	for _, into := range []any{&r, &fields} {
		if err := json.Unmarshal(data, into); err != nil {
			return Record{}, fmt.Errorf("its content is not a record: %w", err)
		}
	}
	for _, name := range recordFields {
		if value, ok := fields[name]; !ok || value.Kind() == 'n' {
			return Record{}, fmt.Errorf("it lacks the field %q", name)
		}
	}
	return r, r.Check(vm)
}
