package cloudinit

import (
	"io"
	"net/netip"
	"os"

	"github.com/kdomanski/iso9660"
)

// ListAddresses returns the fixed addresses in a CD that [Seed.Write] has written. It returns none
// for a file that is missing, or is another CD.
func ListAddresses(path string) []netip.Addr {
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer f.Close()
	return ReadAddresses(f)
}

// ReadAddresses is [ListAddresses] for the content of a CD.
func ReadAddresses(cd io.ReaderAt) []netip.Addr {
	network, _ := parseNetworkFile(readNetworkOfCD(cd))
	if network == nil {
		return nil
	}
	return network.addresses
}

func readNetworkOfCD(r io.ReaderAt) string {
	// The library trusts the lengths in an image, and a damaged CD of one VM must not stop another.
	defer func() { _ = recover() }()
	image, err := iso9660.OpenImage(r)
	if err != nil {
		return ""
	}
	root, err := image.RootDir()
	if name, _ := image.Label(); err != nil || name != label {
		return ""
	}
	files, _ := root.GetChildren() // after an error there are none
	for _, file := range files {
		if file.Name() == "network-config" && !file.IsDir() {
			data, _ := io.ReadAll(io.LimitReader(file.Reader(), maxFile))
			return string(data)
		}
	}
	return ""
}
