package cloudinit

import (
	"encoding/base64"
	"io"
	"mime/quotedprintable"
	"net/textproto"
	"slices"
	"strings"

	"colod/internal/util/lazyre"
)

// This file reads MIME as Python's package email does for cloud-init. Go's mime/multipart refuses
// messages that Python takes, such as one without a last boundary, and counts no lines. A text is a
// part of the user-data that knows its line numbers (yaml.go).

var (
	headerLine = lazyre.New(`^(From |[!-9;-~]*:|[\t ])`)
	gzipTypes  = strings.Fields(`application/gzip application/gzip-compressed application/gzipped application/x-compress
		application/x-compressed application/x-gunzip application/x-gzip application/x-gzip-compressed`)
)

// splitMessage returns the headers and the body. Any line that is no header begins the body.
func splitMessage(t text) (textproto.MIMEHeader, text) {
	headers, name, end := textproto.MIMEHeader{}, "", 0
	for line := range strings.Lines(t.body) {
		if !headerLine().MatchString(line) {
			if line == "\n" {
				end++
			}
			break
		}
		end += len(line)
		if line[0] != ' ' && line[0] != '\t' {
			name, line, _ = strings.Cut(line, ":")
			headers.Add(name, strings.TrimSpace(line))
		} else if values := headers.Values(name); len(values) > 0 && len(values[len(values)-1]) < 1024 {
			values[len(values)-1] += " " + strings.TrimSpace(line)
		}
	}
	return headers, t.cutPart(t.findLine(end), t.body[end:])
}

var boundaryParameter = lazyre.New(`(?i);\s*boundary\s*=\s*(?:"([^"]*)"|([^;\s]*))`)

// splitParts returns the parts between the boundaries that a Content-Type names.
func splitParts(t text, contentType string) (parts []text) {
	m := boundaryParameter().FindStringSubmatch(contentType)
	if m == nil {
		return nil
	}
	boundary := "--" + m[1] + m[2]
	lines, first := strings.SplitAfter(t.body, "\n"), -1
	for n, line := range append(lines, boundary+"--") {
		if line = strings.TrimRight(line, " \t\n"); line != boundary && line != boundary+"--" {
			continue
		}
		if first >= 0 {
			parts = append(parts, t.cutPart(first+1, strings.Join(lines[first:n], "")))
		}
		if first = n + 1; line != boundary {
			break
		}
	}
	return parts
}

// readMessage reads a MIME message, or one of its parts with its headers.
func (u *userData) readMessage(t text, depth int) error {
	headers, body := splitMessage(t)
	kind, _, _ := strings.Cut(strings.ToLower(headers.Get("Content-Type")), ";")
	if kind = strings.TrimSpace(kind); strings.HasPrefix(kind, "multipart/") {
		parts := splitParts(body, headers.Get("Content-Type"))
		if len(parts) == 0 {
			return t.errorAt(1, "cloud-init would find no part in this message; begin each with -- and the boundary that Content-Type names")
		}
		if depth == maxDepth {
			return t.errorAt(1, "more than %d messages lie within each other; put the parts side by side", maxDepth)
		}
		for _, part := range parts {
			if err := u.readMessage(part, depth+1); err != nil {
				return err
			}
		}
		return nil
	}
	encoding, isCompressed := strings.ToLower(headers.Get("Content-Transfer-Encoding")), slices.Contains(gzipTypes, kind)
	if encoding == "base64" || encoding == "quoted-printable" || isCompressed {
		data, err := decodeBody(body.body, encoding)
		if err == nil && isCompressed {
			kind = ""
			data, err = u.decompress(data)
		}
		if err != nil {
			return t.errorAt(1, "cloud-init cannot decode this part: %v", err)
		}
		body = t.decodePart(1, string(data))
	}
	switch detected := detectType(body.body); {
	case kind == "", kind == "text/plain", kind == "text/x-not-multipart", kind == typeScript && detected != "":
		kind = detected
	}
	hasOwnMerging := headers.Get("Merge-Type") != "" || headers.Get("X-Merge-Type") != ""
	u.isIncomplete = u.isIncomplete || hasOwnMerging && len(u.config) > 0 || headers.Get("Launch-Index") != ""
	return u.readPart(body, kind)
}

var notBase64 = lazyre.New(`[^A-Za-z0-9+/]+`)

func decodeBody(body, encoding string) ([]byte, error) {
	switch encoding {
	case "base64":
		return base64.RawStdEncoding.DecodeString(notBase64().ReplaceAllString(body, ""))
	case "quoted-printable":
		return io.ReadAll(quotedprintable.NewReader(strings.NewReader(body)))
	}
	return []byte(body), nil
}
