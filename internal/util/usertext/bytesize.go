package usertext

import "fmt"

// This file writes numbers of bytes for people.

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
