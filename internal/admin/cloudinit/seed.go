// Package cloudinit writes the CD from which cloud-init configures a new VM (its data source NoCloud).
package cloudinit

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"strings"

	"github.com/kdomanski/iso9660"

	"colod/internal/util/usertext"
)

// maxFile bounds the keys and the user-data, in bytes.
const maxFile = 1 << 20

// Options are flags of colod create.
type Options struct {
	KeyFiles         []string
	UserDataFile     string
	Address, Gateway string
	DNS              []string
}

// Seed is what cloud-init gets.
type Seed struct {
	Address netip.Prefix // not valid for DHCP

	keys     []string
	userData []byte
	gateway  netip.Addr
	dns      []string
}

// Read checks the options and reads their files. It returns nil if they ask for no seed.
func Read(o Options) (s *Seed, err error) {
	if o.Address == "" && (o.Gateway != "" || len(o.DNS) > 0) {
		return nil, errors.New("--gateway and --dns need --address: without it, the VM gets all three by DHCP")
	}
	if len(o.KeyFiles) == 0 && o.UserDataFile == "" && o.Address == "" {
		return nil, nil
	}
	s = &Seed{userData: []byte("#cloud-config\n{}\n")}
	for _, path := range o.KeyFiles {
		if err := s.readKeys(path); err != nil {
			return nil, fmt.Errorf("--ssh-key %s: %w", path, err)
		}
	}
	if o.UserDataFile != "" {
		if s.userData, err = readUserData(o.UserDataFile); err != nil {
			return nil, fmt.Errorf("--user-data %s: %w", o.UserDataFile, err)
		}
	}
	if o.Address != "" {
		err = s.readNetwork(o)
	}
	return s, err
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

// readKeys takes lines as in authorized_keys. A key's data begin with its type (RFC 4253, 6.6).
func (s *Seed) readKeys(path string) error {
	data, err := readFile(path)
	if err == nil {
		data, err = usertext.Decode(data)
	}
	if err != nil {
		return err
	}
	if bytes.Contains(data, []byte("PRIVATE KEY")) || bytes.HasPrefix(data, []byte("PuTTY-User-Key")) {
		return errors.New("this is a private key: name the public one, whose file ends in .pub")
	}
	had := len(s.keys)
	for n, line := range strings.Split(string(data), "\n") {
		words, isKey := strings.Fields(line), false
		if len(words) == 0 || words[0][0] == '#' {
			continue
		}
		for i := 1; i < len(words) && !isKey; i++ {
			blob, err := base64.StdEncoding.DecodeString(words[i])
			isKey = err == nil && len(blob) > 32 && bytes.HasPrefix(blob[4:], []byte(words[i-1]))
		}
		if !isKey {
			return fmt.Errorf("line %d is no public key as OpenSSH writes it: ssh-keygen -i converts other forms", n+1)
		}
		s.keys = append(s.keys, strings.TrimSpace(line))
	}
	if len(s.keys) == had {
		return errors.New("it has no key")
	}
	return nil
}

// readUserData refuses what cloud-init would ignore without a word.
func readUserData(path string) ([]byte, error) {
	data, err := readFile(path)
	if err != nil || bytes.HasPrefix(data, []byte("\x1f\x8b")) { // gzip
		return data, err
	}
	if data, err = usertext.Decode(data); err != nil {
		return nil, err
	}
	head := strings.ToLower(strings.TrimSpace(string(data[:min(len(data), 200)])))
	for _, mark := range []string{"#cloud-", "#!", "#include", "#part-handler", "## template:", "content-type:", "mime-version:", "from "} {
		if strings.HasPrefix(head, mark) {
			return data, nil
		}
	}
	return nil, errors.New("cloud-init would ignore it: begin it with the line #cloud-config, or with #! for a script")
}

func (s *Seed) readNetwork(o Options) (err error) {
	if s.Address, err = netip.ParsePrefix(o.Address); err != nil {
		return fmt.Errorf("--address %s: write the address with the length of its prefix, such as 192.0.2.10/24", o.Address)
	}
	if s.dns = o.DNS; o.Gateway != "" {
		if s.gateway, err = netip.ParseAddr(o.Gateway); err != nil || s.gateway.Is4() != s.Address.Addr().Is4() {
			return fmt.Errorf("--gateway %s: write an address of the same kind as %s", o.Gateway, s.Address.Addr())
		}
		if len(s.dns) == 0 {
			s.dns = []string{s.gateway.String()}
		}
	}
	for _, server := range s.dns {
		if _, err := netip.ParseAddr(server); err != nil {
			return fmt.Errorf("--dns %s: write an IP address", server)
		}
	}
	return nil
}

// describeNetwork returns network-config in version 2.
func (s *Seed) describeNetwork(card net.HardwareAddr) any {
	type object = map[string]any
	first := object{"match": object{"macaddress": card.String()}, "set-name": "eth0", "addresses": []netip.Prefix{s.Address}}
	if s.gateway.IsValid() {
		route := object{"to": netip.PrefixFrom(s.gateway, 0).Masked(), "via": s.gateway}
		if !s.Address.Contains(s.gateway) {
			route["on-link"] = true
		}
		first["routes"] = []object{route}
	}
	if len(s.dns) > 0 {
		first["nameservers"] = object{"addresses": s.dns}
	}
	return object{"version": 2, "ethernets": object{"eth0": first}}
}

// Write writes the CD's image for a VM. The keys are meta-data, so they apply beside any user-data.
func (s *Seed) Write(to io.Writer, name string, card net.HardwareAddr) (err error) {
	files := map[string][]byte{"user-data": s.userData}
	// JSON is YAML, and these values are only texts and numbers.
	files["meta-data"], _ = json.Marshal(map[string]any{
		"instance-id": "colod-" + strings.ToLower(rand.Text()[:12]), "local-hostname": strings.ReplaceAll(name, "_", "-"), "public-keys": append([]string{}, s.keys...),
	})
	if s.Address.IsValid() {
		files["network-config"], _ = json.Marshal(s.describeNetwork(card))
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
	return image.WriteTo(to, "cidata")
}
