package cli

import (
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"io"

	"colod/compare/report"
	"colod/coordinator/api"
)

// printJSON writes v as one indented JSON document.
func (c *cli) printJSON(v any) {
	_ = writeJSON(c.out, v, jsontext.WithIndent("  "), jsontext.EscapeForHTML(false)) // a closed standard output leaves nobody to tell
}

// writeJSON writes v and a newline. Many commands print a VM's status, and their output goes into
// monitoring and bug reports. So the bytes of the last divergence are masked, wherever v has them.
func writeJSON(w io.Writer, v any, style ...json.Options) error {
	mask := json.MarshalToFunc(func(enc *jsontext.Encoder, d api.DivergenceInfo) error {
		type masked api.DivergenceInfo
		d.Primary, d.Secondary = report.MaskHex(d.Primary), report.MaskHex(d.Secondary)
		return json.MarshalEncode(enc, masked(d))
	})
	text, err := json.Marshal(v, jsonv1.DefaultOptionsV1(), json.WithMarshalers(mask), json.JoinOptions(style...))
	if err == nil {
		_, err = w.Write(append(text, '\n'))
	}
	return err
}
