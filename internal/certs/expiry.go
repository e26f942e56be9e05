package certs

import (
	"crypto/x509"
	"fmt"
	"time"
)

// soon is how long before its end a certificate is reported; one with a short life is in the last
// tenth of it.
const soon = 30 * 24 * time.Hour

// ExpiryError marks the error of a check that failed only because of [EndsSoon].
type ExpiryError struct{ Err error }

func (e ExpiryError) Error() string { return e.Err.Error() }
func (e ExpiryError) Unwrap() error { return e.Err }

// EndsSoon says when a certificate expires, if that is soon or past.
func EndsSoon(c *x509.Certificate) string {
	left := time.Until(c.NotAfter)
	switch {
	case left < 0:
		return "expired on " + c.NotAfter.Format(time.DateOnly)
	case left < min(soon, c.NotAfter.Sub(c.NotBefore)/10):
		return "expires on " + c.NotAfter.Format(time.DateOnly)
	}
	return ""
}

// NotYet says that a certificate is not valid yet by this host's clock; "" if it is.
func NotYet(c *x509.Certificate) string {
	if time.Until(c.NotBefore) <= 0 {
		return ""
	}
	return fmt.Sprintf("is valid from %s on, and this host's clock shows %s", c.NotBefore.Format(time.DateTime), time.Now().UTC().Format(time.DateTime))
}
