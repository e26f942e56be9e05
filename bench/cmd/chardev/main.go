// Command chardev compares the frames of a VM's two copies in place of QEMU's colo-compare object;
// see chardev -h.
package main

import (
	"os"

	"colod/bench/drop"
)

func main() { os.Exit(drop.Main(os.Args[1:], os.Stderr)) }
