// Command colod-capture reads and writes packet captures for colod compare and colod replay
// --pcapng, which call it.
package main

import (
	"fmt"
	"os"
	"runtime/debug"

	"colod/cmd/internal/capture/pcap"
)

func main() {
	// Nearly all that is read into memory stays there. The collector's default would double it.
	debug.SetGCPercent(25)
	if err := pcap.Serve(os.Stdin, os.Stdout); err != nil {
		fmt.Fprintf(os.Stderr, "colod-capture: %v\n", err)
		os.Exit(1)
	}
}
