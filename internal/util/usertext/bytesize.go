package usertext

import (
	"fmt"
	"strconv"
)

// This file writes numbers of bytes for people. FormatSize is the usual form. The other forms are
// in texts that users know, and in the configuration file.

// FormatSize returns n in the largest binary unit of which it has at least ten, such as "12 MiB".
func FormatSize(n uint64) string {
	switch {
	case n >= 10<<30:
		return fmt.Sprintf("%d GiB", n>>30)
	case n >= 10<<20:
		return fmt.Sprintf("%d MiB", n>>20)
	case n >= 10<<10:
		return fmt.Sprintf("%d KiB", n>>10)
	}
	return fmt.Sprintf("%d B", n)
}

// FormatFractionalSize returns n with one decimal in the largest binary unit of which it has at
// least one, such as "1.5 MiB".
func FormatFractionalSize(n float64) string {
	switch {
	case n >= 1<<30:
		return fmt.Sprintf("%.1f GiB", n/(1<<30))
	case n >= 1<<20:
		return fmt.Sprintf("%.1f MiB", n/(1<<20))
	case n >= 1<<10:
		return fmt.Sprintf("%.1f KiB", n/(1<<10))
	}
	return fmt.Sprintf("%.0f B", n)
}

// FormatMiB returns n in whole MiB, for a sentence that compares several sizes.
func FormatMiB[N int64 | uint64](n N) string { return fmt.Sprintf("%d MiB", n>>20) }

// FormatExactSize returns n as the configuration file has it: in the largest unit that divides n,
// such as "1536M". A size that is no multiple of 1K is a bare number of bytes.
func FormatExactSize(n uint64) string {
	for power := 4; power > 0; power-- {
		if unit := uint64(1) << (10 * power); n%unit == 0 {
			return strconv.FormatUint(n/unit, 10) + "KMGT"[power-1:power]
		}
	}
	return strconv.FormatUint(n, 10)
}
