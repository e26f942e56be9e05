package vmimport

import (
	"bytes"
	"encoding/xml"
	"io"

	"colod/coordinator/host/preflight"
	"colod/internal/util/lazyre"
	"colod/internal/util/usertext"
)

// HeadSize is how much of a file [KindOf] needs. Comments and notes may come before the settings.
const HeadSize = 256 << 10

// Kind is what a file holds.
type Kind int

// The kinds of files. Only [KindOf] tells them apart, so no reader takes another one's file.
const (
	KindOther   Kind = iota // a disk image, or a backup of Proxmox VE
	KindDomain              // of libvirt, or other XML
	KindProxmox             // the configuration of a VM of Proxmox VE
	KindOVF
	KindOVA
	KindVMX
)

// KindOf recognises a file by its first bytes.
func KindOf(head []byte) Kind {
	switch {
	case preflight.IsTar(head):
		return KindOVA
	case IsDomain(head) && rootElement(head) == "Envelope":
		return KindOVF
	case IsDomain(head):
		return KindDomain
	case isVMX(head):
		return KindVMX
	case IsProxmox(head):
		return KindProxmox
	}
	return KindOther
}

// IsText reports whether the first bytes of a file are text. Every disk image has zero bytes there.
func IsText(head []byte) bool {
	text, _ := usertext.Decode(head)
	return text != nil
}

// xmlBegins is the beginning of an XML text. Images of VirtualBox begin with "<<<".
var xmlBegins = lazyre.New(`^\s*<[?!A-Za-z]`)

// IsDomain tells XML, such as a libvirt domain, from a disk image by the first bytes of a file.
func IsDomain(head []byte) bool { return xmlBegins().Match(asciiOf(head)) }

// asciiOf keeps the ASCII letters of a text readable, whatever its encoding is.
func asciiOf(text []byte) []byte {
	return bytes.TrimLeft(bytes.ReplaceAll(text, []byte{0}, nil), "\xff\xfe\xef\xbb\xbf")
}

// rootElement is the name of the first element of an XML text, without its prefix.
func rootElement(head []byte) string {
	d := xml.NewDecoder(bytes.NewReader(bytes.ToValidUTF8(asciiOf(head), nil)))
	d.Strict = false
	d.CharsetReader = func(_ string, r io.Reader) (io.Reader, error) { return r, nil }
	for {
		t, err := d.RawToken()
		if err != nil {
			return ""
		}
		if start, ok := t.(xml.StartElement); ok {
			return start.Name.Local
		}
	}
}
