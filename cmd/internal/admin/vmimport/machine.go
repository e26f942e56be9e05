// Package vmimport turns disk images, appliances and the VMs of libvirt, Proxmox VE and VMware into
// descriptions of colod's VMs, and colod's VMs into libvirt domains.
package vmimport

import (
	"context"
	"fmt"
	"hash/crc32"
	"net"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/text/runes"
	"golang.org/x/text/transform"
	"golang.org/x/text/unicode/norm"

	"colod/coordinator/config"
	"colod/internal/hardware"
	"colod/internal/util/lazyre"
	"colod/qmp/disk"
)

// Machine is the VM that colod is to run, as far as the VM's description needs it. Each reader
// fills it from a source: the image or the description that is imported.
type Machine struct {
	Name    string
	Files   string // what the names of its copies begin with; "" for Name
	UUID    string // the UUID that the VM sees; "" for none of its own
	Type    string // of QEMU's machine: pc, q35, or one with a version
	CPU     string // "": the best that both hosts have is to be found out
	SMP     int
	Memory  int64 // bytes
	Kernel  string
	Initrd  string
	Append  string
	Local   bool // the hardware clock has local time
	Cards   []Card
	Screen  bool // the source has one, or its system may need one to boot
	Agent   bool // the VM has a port for its QEMU guest agent
	Disks   []Disk
	Bus     disk.Bus // with SCSI the VM knows its disks as sda, sdb, ..., not vda
	CDROMs  []Disk   // only read, and copied as raw images
	Windows bool     // the VM's operating system is Windows
	UEFI    bool     // the VM boots by UEFI, not BIOS
	NVRAM   []Disk   // its UEFI variables, if there are any: one file, which is copied as it is
	InUse   bool     // Fill also looks at images that a running VM uses
	Differs []string // what will differ from the source, or is not carried over
	// Stopped asks the VM's hypervisor, and fails if the VM runs; nil if there is nobody to ask.
	Stopped func(ctx context.Context) error

	smbios     []string // values of QEMU's option -smbios
	generation string   // the VM generation ID; "" for none
	hadFlags   []string // against speculation attacks, which the source adds to its processor model
	start      config.Start
	topology   string // sockets and threads, as QEMU's option -smp has them; "" for its default

	description string // for people; see setDescription

	exposures  []string // those of Differs that take a shield from a network card
	firewalled []string // the cards that have firewall=1 in Proxmox VE

	mayLackVGA bool   // the source does not say that the VM has had a VGA display
	display    string // QEMU's device for the screen; "" for VGA

	domain    string   // its name in libvirt; "" for another source
	isNew     bool     // colod create makes it
	foreign   bool     // of another hypervisor than KVM
	otherBoot bool     // the source does not say by which firmware the VM boots
	onlyImage bool     // the source is a disk image, which says nothing of the VM
	proven    disk.Bus // the bus on which the VM has had its boot disk; "" for another kind of bus
	copies    []*copied
	// prepare checks and unpacks what the disks are copied from; nil if there is nothing to do.
	prepare func(ctx context.Context, dir string, progress Progress) error
}

// Progress is told the share that is done of a disk's step. The disk's size is that of what the
// step reads or writes: its holes are not copied.
type Progress = func(d Disk, share float64)

// Card is one network card of the VM.
type Card struct {
	MAC      net.HardwareAddr
	Model    string // as config.Network.Model has it; "" for the usual one
	other    bool   // the source has another model than virtio
	PCI      string // place, as config.Network.PCI has it
	MTU      int
	VLAN     string // as config.Network.VLAN has it; "" for none
	Isolated bool   // from other isolated ports of the bridge
	Bridge   string // "" if the source names none
}

// Disk is one disk of the VM.
type Disk struct {
	Source string // image that is copied
	Format string // of the source; "" if it is to be found out
	Target string // such as vda; for messages
	Path   string // of the copy
	Size   int64  // bytes
	Was    string // name in the VM, if Target is another one
	Only   int64  // the copy has only this number of bytes; 0 for all
	Serial string // the serial number that the VM sees; "" for none
	WWN    string // with 0x; "" for none
	bus    string // in the source
	Wake   string // command that makes the source appear if it is not there
	Doing  string // what CopyDisks does with it at the moment
	Named  bool   // a person has named the source, not the description of a VM
	// fileSize is the length of its file that the description of an appliance declares; 0 for none.
	fileSize int64
	wanted   int64    // the size that it is to get; 0 for that of its source
	files    []string // as those of Image
	part     *part    // where an archive holds the image (part.go); nil for a file of its own
	// described is what a libvirt domain says of the source's files; empty for other sources.
	described describedChain
}

// Title names the disk's image for people.
func (d Disk) Title() string {
	if d.part != nil && d.part.blank && d.part.name == "" {
		return "an empty disk"
	}
	if d.part == nil || d.part.name == "" {
		return d.Source
	}
	return d.part.name + " of " + d.Source
}

func (d Disk) image() *Image {
	return &Image{Path: d.Source, Format: d.Format, Size: d.Size, files: d.files, part: d.part}
}

// errManyDisks ends the reading of a description early: each disk costs a look at all the others.
var errManyDisks = fmt.Errorf("it has more than %d disks, which is the most that colod supports", disk.MaxDisks)

// differs adds a warning for the user about something that the VM does not keep from its source.
func (m *Machine) differs(format string, args ...any) {
	m.Differs = append(m.Differs, fmt.Sprintf(format, args...))
}

const defaultSizeWarning = "the VM gets 1 processor and 1 GiB of memory: change vm.smp and vm.memory to what it needs"

// SetMemory gives the VM the memory that the user has chosen. That withdraws the warning about the
// default size of a VM that is made from a disk image.
func (m *Machine) SetMemory(bytes int64) {
	m.Memory = bytes
	if i := slices.Index(m.Differs, defaultSizeWarning); i >= 0 {
		m.Differs = slices.Delete(m.Differs, i, i+1)
	}
}

// ForImage is the machine for a disk image that is all there is of a VM.
func ForImage(name, path, format string) *Machine {
	m := &Machine{
		Type: "pc", SMP: 1, Memory: 1 << 30, Screen: true, mayLackVGA: true, otherBoot: true, onlyImage: true,
		Cards: []Card{{MAC: hardware.MakeMAC(), PCI: "03.0", other: true}},
		Disks: []Disk{{Source: path, Format: format, Target: "vda", Named: true}},
	}
	m.call(name)
	m.Differs = append(m.Differs, defaultSizeWarning)
	m.differs("the network card has a new MAC address, and is ens3 in most Linux systems: check the VM's network configuration")
	return m
}

// ForNew is the machine of a new VM. Its disk has the content of image, or is empty without one.
// diskSize may be 0 with an image. The CDs' images are copied, and belong to the VM.
func ForNew(name, image string, diskSize int64, cds []string) *Machine {
	m := ForImage(name, image, "")
	m.Name, m.Differs, m.isNew, m.Disks[0].wanted = name, nil, true, (diskSize+1023)&^1023
	for _, path := range cds {
		m.CDROMs = append(m.CDROMs, Disk{Source: path, Target: path, Named: true})
	}
	if d := &m.Disks[0]; image == "" {
		d.Source, d.Format, d.part = cds[0], "raw", &part{size: d.wanted, blank: true}
	}
	return m
}

var notInNames = lazyre.New(`[^A-Za-z0-9._-]+`)

// nameOf makes a VM's name of any text: letters, digits, dot, dash and underscore, at most 48. If
// it has to leave out letters, a number that belongs to the text keeps the names of several VMs
// apart.
func nameOf(s string) string {
	plain, _, err := transform.String(transform.Chain(norm.NFD, runes.Remove(runes.In(unicode.Mn)), norm.NFC), s) // Büro: Buro
	if err != nil {
		plain = s
	}
	name := strings.Trim(notInNames().ReplaceAllString(plain, "-"), "-.")
	lost := strings.ContainsFunc(plain, func(r rune) bool { return r > unicode.MaxASCII && (unicode.IsLetter(r) || unicode.IsNumber(r)) })
	if !lost && name != "" && len(name) <= 48 {
		return name
	}
	if len(name) > 39 {
		name = strings.TrimRight(name[:39], "-.")
	}
	if name == "" {
		name = "guest"
	}
	return fmt.Sprintf("%s-%08x", name, crc32.ChecksumIEEE([]byte(s)))
}

// call gives the machine the name of its source, as far as a VM of colod can have that name.
func (m *Machine) call(name string) {
	if m.Name = nameOf(name); m.Name != name {
		m.differs("the VM is called %s, because its name may have only letters from a to z, digits, dots, dashes and underscores (it was %q): --name chooses another", m.Name, name)
	}
}

// BootBy says how the VM boots, whatever its disk looks like.
func (m *Machine) BootBy(uefi bool) { m.UEFI, m.otherBoot = uefi, false }
