package site

import (
	"net/url"
	"strings"
)

// This file has the texts by which the site's settings and a file of tokens store access to the API.
//
// A token is a secret with which a client of the API over TLS gets a role: metrics, read or
// operate. Its "end" is when it expires. Package web checks the tokens.

// MetricsMark is the first word of a line with the role metrics in a file of tokens. Stored files
// have it, and an older colod (commit e72ed8ef) refuses such a line without it.
const MetricsMark = "#+"

// FormatTokenLine returns a token's line in a file of tokens. value is its role, its hash, and
// its end if it has one.
func FormatTokenLine(name, value string) string {
	if strings.HasPrefix(value, "metrics ") {
		return MetricsMark + " " + name + " " + value
	}
	return name + " " + value
}

// A client's certificate is revoked by an entry among the tokens. Its name begins with
// CertificateMark, and its value is Revoked. That older colod stores such an entry and ignores it.
const (
	CertificateMark = "certificate:"
	Revoked         = "revoked"
)

// NameRevocation returns the name of the entry that revokes all certificates of a client.
func NameRevocation(client string) string { return CertificateMark + url.QueryEscape(client) }
