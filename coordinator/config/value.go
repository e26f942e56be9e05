package config

import (
	"strings"
	"time"

	"colod/internal/util/usertext"
)

// Duration is a length of time written as in "250ms", "10 s", "5min" or "7d".
// A bare number is refused: its unit would be a guess.
type Duration time.Duration

// ParseDuration reads a duration of the configuration.
func ParseDuration(s string) (Duration, error) {
	d, err := usertext.ParseDuration(s)
	return Duration(d), err
}

// D is the value as a time.Duration.
func (d Duration) D() time.Duration { return time.Duration(d) }

// String leaves out zero units at the end, so that 1h0m0s becomes 1h.
func (d Duration) String() string {
	s := time.Duration(d).String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}

// MarshalText writes the value as it stands in the file.
func (d Duration) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// Size is an amount of memory in bytes, written as in "256M", "8 GB" or "1.5G". All units are
// binary.
type Size uint64

// ParseSize reads a size of the configuration.
func ParseSize(s string) (Size, error) {
	n, err := usertext.ParseSize(s)
	return Size(n), err
}

// Bytes is the value in bytes.
func (s Size) Bytes() uint64 { return uint64(s) }

// String uses the largest unit that divides the size. A size that is no multiple of 1K is written
// as a bare number of bytes.
func (s Size) String() string {
	if s == 0 {
		// The configuration file refuses a size without a unit.
		return "0M"
	}
	return usertext.FormatExactSize(uint64(s))
}

// MarshalText writes the value as it stands in the file.
func (s Size) MarshalText() ([]byte, error) { return []byte(s.String()), nil }
