// Package cloudinit writes the CD from which cloud-init configures a new VM (its data source
// NoCloud).
//
// cloud-init drops what it cannot read, and says so only inside a VM that nobody can then enter. So
// this package first reads the user's files as cloud-init will.
package cloudinit

import (
	"bytes"
	"crypto/rand"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"strings"

	"github.com/kdomanski/iso9660"

	"colod/internal/util/usertext"
)

// maxFile bounds each of the user's files, in bytes.
const maxFile = 1 << 20

// label is the name by which cloud-init finds the CD.
const label = "cidata"

// vendorData installs the guest agent. It is a script, because cloud-init runs that beside any
// user-data. Of two cloud-configs, the user's packages and runcmd would replace colod's.
//
//go:embed vendor-data.sh
var vendorData []byte

// Options are flags of colod create.
type Options struct {
	KeyFiles                  []string
	UserDataFile, NetworkFile string
	Addresses, Gateways, DNS  []string
}

// Seed is what cloud-init gets.
type Seed struct {
	Addresses []netip.Addr // all fixed ones
	// LoginAddress is a fixed address of the VM's card. It is not valid if there is none.
	LoginAddress netip.Addr
	Login        Login
	Notes        []string // what may not work, depending on the image

	keys              []publicKey
	userData, network []byte
}

// Read checks the options and reads their files. It returns nil if they ask for no seed.
func Read(o Options) (*Seed, error) {
	hasRouting := len(o.Gateways)+len(o.DNS) > 0
	switch {
	case o.NetworkFile != "" && (len(o.Addresses) > 0 || hasRouting):
		return nil, errors.New("--network-config replaces --address, --gateway and --dns: write those into the file, or leave the file out")
	case len(o.Addresses) == 0 && hasRouting:
		return nil, errors.New("--gateway and --dns need --address: without it, the VM gets all three by DHCP")
	case len(o.KeyFiles)+len(o.Addresses) == 0 && o.UserDataFile == "" && o.NetworkFile == "":
		return nil, nil
	}
	s := new(Seed)
	for _, path := range o.KeyFiles {
		if err := s.addKeys(path); err != nil {
			return nil, fmt.Errorf("--ssh-key %s: %w", path, err)
		}
	}
	if err := s.setUserData(o.UserDataFile); err != nil {
		return nil, fmt.Errorf("--user-data %s: %w", o.UserDataFile, err)
	}
	if o.NetworkFile == "" {
		return s, s.setAddresses(o)
	}
	if err := s.setNetworkFile(o.NetworkFile); err != nil {
		return nil, fmt.Errorf("--network-config %s: %w", o.NetworkFile, err)
	}
	return s, nil
}

func readFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, errors.Unwrap(err)
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if len(data) > maxFile {
		return nil, fmt.Errorf("it has more than %d bytes", maxFile)
	}
	return data, err
}

func (s *Seed) addKeys(path string) error {
	data, err := readFile(path)
	if err != nil {
		return err
	}
	keys, err := parseKeys(data)
	s.keys = append(s.keys, keys...)
	return err
}

// setUserData needs the keys. path may be empty.
func (s *Seed) setUserData(path string) (err error) {
	data := []byte("#cloud-config\n{}\n")
	if path != "" {
		if data, err = readFile(path); err != nil {
			return err
		}
	}
	var u *userData
	if s.userData, u, err = readUserData(data); err != nil {
		return err
	}
	s.Login, err = u.findLogin(s.keys)
	return err
}

func (s *Seed) setAddresses(o Options) error {
	addresses, err := parseAddresses(o.Addresses, o.Gateways)
	if err != nil {
		return err
	}
	nameServers, err := chooseNameServers(o.DNS, addresses)
	if err != nil {
		return err
	}
	for _, a := range addresses {
		s.Addresses, s.LoginAddress = append(s.Addresses, a.Addr()), addresses[0].Addr()
		if a.hasRemoteGateway() { // cloud-init's other renderers drop on-link
			s.Notes = append(s.Notes, fmt.Sprintf("the router %s is outside %s. Only systems with netplan, such as Debian and Ubuntu, are sure to use it", a.gateway, a.Masked()))
		}
	}
	s.network = formatNetwork(addresses, nameServers)
	return nil
}

func (s *Seed) setNetworkFile(path string) error {
	data, err := readFile(path)
	if err != nil {
		return err
	}
	if data, err = usertext.Decode(data); err != nil {
		return err
	}
	f, err := parseNetworkFile(string(data))
	if err != nil {
		return err
	}
	s.network = []byte(f.body)
	if s.Addresses = f.addresses; len(f.cardAddresses) > 0 {
		s.LoginAddress = f.cardAddresses[0]
	}
	if note := f.describeDoubt(); note != "" {
		s.Notes = append(s.Notes, note)
	}
	return nil
}

// formatMetaData has the keys, so that they apply beside any user-data.
func formatMetaData(name string, keys []publicKey) []byte {
	lines := []string{}
	for _, key := range keys {
		lines = append(lines, key.line)
	}
	// JSON is YAML, because parseKey has refused the characters in which they differ.
	data, _ := json.Marshal(map[string]any{
		"instance-id": "colod-" + strings.ToLower(rand.Text()[:12]), "local-hostname": strings.ReplaceAll(name, "_", "-"), "public-keys": lines,
	})
	return data
}

// Write writes the CD's image for a VM.
func (s *Seed) Write(to io.Writer, name string) (err error) {
	files := map[string][]byte{
		"meta-data": formatMetaData(name, s.keys), "user-data": s.userData, "vendor-data": vendorData, "network-config": s.network,
	}
	image, err := iso9660.NewWriter()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, image.Cleanup()) }()
	for name, data := range files {
		if err := image.AddFile(bytes.NewReader(data), name); err != nil {
			return err
		}
	}
	return image.WriteTo(to, label)
}
