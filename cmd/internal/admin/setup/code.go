// Package setup takes hosts to a running colod: the first host makes the authorities, and the other
// hosts get their certificates and the common settings from it for a code that is typed there.
package setup

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base32"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
)

// Role is what a machine joins as.
type Role string

// The roles.
const (
	Host    Role = "host"    // runs VMs
	Witness Role = "witness" // runs etcd
	Share   Role = "share"   // is a host already, and only gets the authorities
)

// Port is where the first host waits for the others, unless it is told another one.
const Port = 7419

const (
	pinSize    = 13 // bytes of the certificate's SHA-256: 104 bits, for which nobody finds a second certificate
	secretSize = 7  // 56 bits: each guess needs a connection to the first host
)

// Code is what a person types on a machine that joins. Its pin identifies the first host's
// certificate, and its secret admits the machine.
type Code struct {
	Role    Role
	Address string // of the first host, with port
	pin     [pinSize]byte
	secret  [secretSize]byte
}

// letters has no i, l, o and u, which are mistaken for others.
var letters = base32.NewEncoding("0123456789abcdefghjkmnpqrstvwxyz").WithPadding(base32.NoPadding)

func (c Code) String() string {
	text := letters.EncodeToString(append(c.pin[:], c.secret[:]...))
	var groups []string
	for ; text != ""; text = text[4:] {
		groups = append(groups, text[:4])
	}
	address := strings.TrimSuffix(c.Address, ":"+strconv.Itoa(Port))
	if address != c.Address {
		address = strings.Trim(address, "[]")
	}
	return fmt.Sprintf("%s@%s/%s", c.Role, address, strings.Join(groups, "-"))
}

// ParseCode reads what a person has typed.
func ParseCode(text string) (Code, error) {
	wrong := errors.New("this is not a whole code; copy the line that colod setup shows on the first host")
	role, rest, ok := strings.Cut(strings.ToLower(strings.TrimSpace(text)), "@")
	address, key, ok2 := strings.Cut(rest, "/")
	c := Code{Role: Role(role), Address: address}
	if !ok || !ok2 || c.Role != Host && c.Role != Witness && c.Role != Share {
		return Code{}, wrong
	}
	if net.ParseIP(address) != nil {
		c.Address = net.JoinHostPort(address, strconv.Itoa(Port))
	} else if host, _, err := net.SplitHostPort(address); err != nil || net.ParseIP(host) == nil {
		return Code{}, wrong
	}
	raw, err := letters.DecodeString(strings.NewReplacer("-", "", " ", "", "o", "0", "i", "1", "l", "1").Replace(key))
	if err != nil || len(raw) != pinSize+secretSize {
		return Code{}, wrong
	}
	copy(c.pin[:], raw)
	copy(c.secret[:], raw[pinSize:])
	return c, nil
}

// pinned says whether the certificate is the one that the code names.
func (c Code) pinned(cert []byte) bool {
	sum := sha256.Sum256(cert)
	return bytes.Equal(sum[:pinSize], c.pin[:])
}

// proof shows on one connection only that its maker has the code.
func (c Code) proof(connection []byte) []byte {
	h := hmac.New(sha256.New, c.secret[:])
	h.Write([]byte(c.Role))
	h.Write(connection)
	return h.Sum(nil)
}
