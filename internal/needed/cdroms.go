package needed

import (
	"fmt"
	"strings"
)

// NameOwnCD returns the path of a CD image that belongs to the VM with this first disk, and is deleted with it.
func NameOwnCD(firstDisk string, number int) string {
	return fmt.Sprintf("%s-own-cd%d.iso", strings.TrimSuffix(firstDisk, ".qcow2"), number)
}
