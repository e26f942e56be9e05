// Package config reads colod's configuration file.
//
// The file is strict YAML: an unknown key, a key given twice or a value of the wrong kind is an
// error, and every error names file, line, column and key, and says what to write instead. All
// problems are reported at once. The package never changes the system and reads no file but the one
// it is given; whether files named in it exist is for the daemon to find out. Like the keys, the
// exported names keep older words than the manual's: a node is a host, a pair is a VM, and the
// arbiter is the witness.
package config

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"colod/internal/hardware"
)

// Config is one host's configuration.
//
// The tags are the reference: doc is the sentence shown in the example, the
// schema and the manual, default is the value of an absent key.
//
// The other tags: required says that the key must be given, and unless names a key that may stand
// in its place. other marks a key that the example shows as a further choice. enum, min and max
// limit the value, and refused explains a value that colod does not offer. unit is a suffix that
// may follow the value. list says how a list may be written in one line (see splitItems).
// encode:"set" keeps a key with its default out of EncodePair, whose text is a stored format.
// stored:"A=B" reads the value A, which only stored configurations have, as B.
type Config struct {
	Node      string    `yaml:"node" required:"true" example:"a" doc:"Name of this host. Its certificate and the VMs' lists of hosts must have the same name."`
	Listen    string    `yaml:"listen" required:"true" example:"198.51.100.1:7420" doc:"Address and port at which the other hosts reach this one."`
	TLS       TLS       `yaml:"tls" required:"true" doc:"Certificates of the links between hosts (made by colod cert). Relative paths start at the directory of this file."`
	StateDir  string    `yaml:"state_dir" default:"/var/lib/colod" doc:"Directory of data that must survive a reboot."`
	RunDir    string    `yaml:"run_dir" default:"/run/colod" doc:"Directory of sockets and of the registry of running VMs. It must survive a restart of colod, but not a reboot."`
	API       API       `yaml:"api" doc:"Control socket, web page and metrics."`
	Log       Log       `yaml:"log" doc:"Logging, to standard error."`
	Heartbeat Heartbeat `yaml:"heartbeat" doc:"Detection of a lost host."`
	Arbiter   Arbiter   `yaml:"arbiter" required:"true" doc:"The witness. It decides which host continues when two lose each other. All hosts of a VM must use the same one."`
	Domain    string    `yaml:"domain" default:"" doc:"Failure domain of this host, such as its rack or power feed. colod prefers a secondary in another domain than the primary's."`
	Spare     Spare     `yaml:"spare" doc:"Lets this host run the secondary of VMs that do not list it. This needs etcd, which holds the VMs' descriptions."`
	Accept    accept    `yaml:"accept" doc:"What this host takes from backups, imports, other hosts and colod set, beyond what colod always allows. Write the same on all hosts."`
	Fencing   Fencing   `yaml:"fencing" doc:"A command that switches a lost host off, for example with IPMI. colod runs it during a takeover, before the VM's output reaches clients. colod does not need it. It is for sites that demand that a lost host is off."`
	Reports   Reports   `yaml:"reports" doc:"Reports of divergences between the primary and the secondary."`
	Notify    Notify    `yaml:"notify" doc:"Messages to people when a VM is unprotected, was taken over, does not serve clients, or is protected again. One host sends each of them, so write the same on all hosts."`
	Backup    Backup    `yaml:"backup" doc:"Nightly backup of all VMs, run by colod-nightly.timer. Each VM is backed up by its primary's host, so write the same on all hosts."`
	CopyRate  Size      `yaml:"copy_rate" unit:"/s" default:"0M" doc:"The most that this host sends to others per second for copies and backups together, such as 50M. With 0M they take all that checkpoints leave."`
	Pairs     []Pair    `yaml:"pairs" required:"true" doc:"The protected VMs that this host may run. May be [] on a spare host."`

	// File is the path the configuration was read from.
	File string `yaml:"-"`
	// Warnings are mistakes that Check refuses, but with which the daemon still runs: an upgrade
	// must not stop a service that has run with them until now.
	Warnings Problems `yaml:"-"`
}

// TLS names the files of the host's certificate, key and authority.
type TLS struct {
	CA   string `yaml:"ca" required:"true" example:"ca.pem" doc:"Certificate of the authority that signed both hosts' certificates."`
	Cert string `yaml:"cert" required:"true" example:"a.pem" doc:"Certificate of this host; its DNS name is the host's name."`
	Key  string `yaml:"key" required:"true" example:"a.key" doc:"Private key of this host."`
}

// Log configures logging.
type Log struct {
	Level  string `yaml:"level" default:"info" enum:"trace,debug,info,warn,error" doc:"Lowest level that is written."`
	Format string `yaml:"format" default:"auto" enum:"auto,console,json" doc:"auto means console on a terminal, and json otherwise."`
}

// Heartbeat configures the detection of a lost host.
type Heartbeat struct {
	Interval Duration `yaml:"interval" default:"50ms" doc:"Time between two heartbeats, at least 5ms."`
	Timeout  Duration `yaml:"timeout" default:"250ms" doc:"Silence after which the other host counts as lost. A value that is too short costs needless takeovers, but no data."`
}

// Arbiter configures the witness, which keeps the VMs' ownership records. Exactly one kind is
// given.
type Arbiter struct {
	Etcd *EtcdArbiter `yaml:"etcd" doc:"An etcd cluster, for a site with several hosts. One member on a third machine is enough. Three members also survive the loss of one of them; at least one must run on neither host of the VM."`
	File *FileArbiter `yaml:"file" other:"true" doc:"Instead of etcd: a directory, for the lab and for development on one host."`
}

// Limit returns how long one request to the witness may take.
func (a *Arbiter) Limit() time.Duration {
	if a.Etcd != nil {
		return a.Etcd.Timeout.D()
	}
	return 3 * time.Second
}

// EtcdArbiter is a witness that keeps the ownership records in an etcd cluster.
type EtcdArbiter struct {
	Endpoints  []string `yaml:"endpoints" required:"true" example:"['https://198.51.100.11:2379', 'https://198.51.100.12:2379', 'https://198.51.100.13:2379']" doc:"Client URLs of the members of one cluster, in quotes."`
	CA         string   `yaml:"ca" default:"" doc:"Certificate of the authority that signed the members' certificates; empty means tls.ca."`
	Cert       string   `yaml:"cert" default:"" doc:"Certificate that this host shows to etcd; empty means tls.cert."`
	Key        string   `yaml:"key" default:"" doc:"Its private key; empty means tls.key."`
	ServerName string   `yaml:"server_name" default:"" doc:"Name that the members' certificates must contain; empty means the host of each endpoint."`
	Prefix     string   `yaml:"prefix" default:"/colod/" doc:"Prefix of all keys. VMs with the same prefix must have different names."`
	Timeout    Duration `yaml:"timeout" default:"3s" doc:"How long colod waits for an answer. If a change is not answered in time, colod first finds out whether it happened."`
}

// Spare makes a host available to VMs that do not list it.
type Spare struct {
	Bridge string `yaml:"bridge" default:"" doc:"Bridge for those VMs; empty means that this host is not a spare."`
	Tap    string `yaml:"tap" default:"colod" doc:"Prefix of the names of their tap devices, followed by a number; at most 6 characters."`
	// What other hosts write in etcd decides neither which program runs here nor how it runs.
	QEMU string            `yaml:"qemu" default:"" doc:"QEMU binary for those VMs; empty means vm.qemu of this host's first VM, or qemu-system-x86_64."`
	Env  map[string]string `yaml:"env" doc:"Environment variables for their QEMU; without the key, vm.env of this host's first VM. A VM whose vm.env has other variables is refused."`
}

// Fencing configures the command that makes sure that a lost host is off.
type Fencing struct {
	Command  []string `yaml:"command" list:"verbatim" doc:"Program and arguments. {node} stands for the lost host and {pair} for the VM. Exit status 0 means that the host is off. Logs name the program only, but while it runs every user of the host can see its arguments: keep a password in a file that the program reads."`
	Timeout  Duration `yaml:"timeout" default:"30s" doc:"A command that takes longer has failed."`
	Required bool     `yaml:"required" default:"false" doc:"If true, the VM's output stays blocked until the command succeeds. Otherwise a failure is a warning."`
}

// Used reports whether there is a command.
func (f *Fencing) Used() bool { return len(f.Command) > 0 }

// FileArbiter is a witness that keeps the ownership records in the files of one directory.
type FileArbiter struct {
	Path   string `yaml:"path" required:"true" example:"/var/lib/colod/arbiter" doc:"Directory of the records. colod creates it if it does not exist."`
	Shared bool   `yaml:"shared" default:"false" doc:"Write true only if this path is the same directory on all hosts, for example over NFS, and file locks work there. If each host has a directory of its own, both hosts could become primary."`
}

// Pair is the configuration of one protected VM.
type Pair struct {
	Name        string      `yaml:"name" required:"true" example:"guest1" doc:"Name of the VM: letters, digits, dot, dash and underscore, at most 48."`
	Description string      `yaml:"description" default:"" doc:"Text for people, such as the VM's purpose and owner, of at most 8192 bytes. colod show and the web page show it, also to the role read."`
	Nodes       []PairNode  `yaml:"nodes" required:"true" doc:"The hosts that may run the VM, two or more, in order of preference. The first starts a new VM. Two hosts run it at any time, and the others wait."`
	Network     Network     `yaml:"network" required:"true" unless:"networks" doc:"The VM's connection to the network on this host."`
	Networks    []Network   `yaml:"networks" other:"true" doc:"Instead of network, for a VM with several network cards: one item per card, with the keys of network. Order, MAC addresses and places must be the same on all hosts."`
	VM          VM          `yaml:"vm" required:"true" doc:"The virtual machine. What the VM sees must be the same on all hosts, except smp and memory: there the host that starts the VM decides, and the others follow."`
	Disks       []Disk      `yaml:"disks" other:"true" doc:"The VM's disks, in the order in which it sees them on the bus that vm.disk_bus names. Layout and sizes must be the same on all hosts; paths may differ."`
	CDROMs      []string    `yaml:"cdroms" list:"paths" doc:"Paths of CD images on this host, such as an installation medium or a seed for cloud-init. The VM only reads them. A host that lacks one copies it from another. Number, order and sizes must be the same there."`
	Mode        string      `yaml:"mode" default:"lockstep" enum:"lockstep,epoch" stored:"adaptive=lockstep" doc:"In lockstep, output is released when both copies have sent the same, and a difference causes a checkpoint. In epoch, all output waits for a checkpoint."`
	Epoch       Epoch       `yaml:"epoch" doc:"Periodic checkpoints, in the mode epoch."`
	Hold        Hold        `yaml:"hold" doc:"Comparison timeout: how long output may wait for the other copy before a checkpoint is taken. Between the two limits it follows the measured cost of a checkpoint. It is for a secondary that is slow: one that keeps sending something else causes checkpoints sooner."`
	Checkpoint  Checkpoint  `yaml:"checkpoint" doc:"Checkpoints."`
	Verify      Verify      `yaml:"verify" encode:"set" doc:"Regular comparison of the disks of both hosts."`
	State       State       `yaml:"state" doc:"How the VM's memory and devices are copied between the hosts."`
	Tolerances  []Tolerance `yaml:"tolerances" other:"true" doc:"Differences between the copies that are harmless and cost no checkpoint. Lengths must be equal, and clients get the primary's bytes. The same on all hosts."`
	AutoProtect bool        `yaml:"auto_protect" default:"true" doc:"Protect the VM automatically when another host is ready."`
	KeepSlow    bool        `yaml:"keep_slow_secondary" default:"false" doc:"Stay protected although a host slows the VM badly. Otherwise colod gives such a secondary up for a while, and moves the VM off such a primary."`
	Start       Start       `yaml:"start" doc:"The order in which VMs start again after a power cut."`
	Fencing     Fencing     `yaml:"fencing" doc:"Fencing for this VM. Without a command, the general one applies."`
}

// MaxDescription bounds a VM's description, in bytes. Proxmox VE has the same limit.
const MaxDescription = 8192

// PairNode is one host of a VM.
type PairNode struct {
	Name    string   `yaml:"name" required:"true" example:"a" doc:"Name of the host."`
	Address string   `yaml:"address" required:"true" example:"198.51.100.1:7420" doc:"Address and port at which the other hosts reach it."`
	Paths   []string `yaml:"paths" doc:"Its addresses with port on further networks. colod sends heartbeats over all of them, and moves connections to the next one when a network fails."`
}

// Network describes a network card of the VM, and its connection to the host's network.
type Network struct {
	Bridge   string `yaml:"bridge" required:"true" example:"br0" doc:"Existing bridge that the VM joins."`
	Tap      string `yaml:"tap" required:"true" example:"vm0" doc:"Name of the tap device that colod makes for the VM."`
	Uplink   string `yaml:"uplink" default:"" doc:"Name of the veth that joins tap and bridge. For the tap vm0 it is vm0up without this key, and the bridge port is vm0upbr."`
	MAC      string `yaml:"mac" required:"true" example:"52:54:00:12:34:56" doc:"The VM's MAC address."`
	PCI      string `yaml:"pci" default:"" encode:"set" doc:"Place of the VM's network card on its PCI bus, as lspci shows it in the VM, in quotes: '03.0', or '01:00.0' with machine q35. It decides the interface's name (ens3, enp1s0). Empty means the first free place."`
	Model    string `yaml:"model" default:"virtio" enum:"virtio,e1000e" encode:"set" doc:"Device that the VM sees. e1000e, an Intel card, is slower, and is for systems without the virtio driver, such as a Windows that has just been moved. It is part of the VM's hardware: a change takes effect at its next start (colod set --restart)."`
	MTU      int    `yaml:"mtu" default:"0" min:"0" max:"65535" encode:"set" doc:"MTU of the VM's card, from 576 to 65521; 0 means that of the bridge, up to 1500. A virtio card tells it to the VM at its next start. The bridge keeps its own."`
	VLAN     VLANs  `yaml:"vlan" example:"100" doc:"VLAN of the VM on a VLAN-aware bridge. A VM that tags its frames itself gets a list, such as [10, 20-29, 5 untagged]. Its frames without a tag belong to the VLAN named untagged. Without the key the bridge decides (vlan_default_pvid)."`
	Isolated bool   `yaml:"isolated" default:"false" encode:"set" doc:"Isolate the VM's port. The bridge carries nothing between two isolated ports."`

	// Number is the card's index among the VM's cards, from 0. It is not a key.
	Number int `yaml:"-"`
}

// VM describes the VM's virtual hardware, and the QEMU that runs it.
//
// The fields from Variables on are not keys of the file. colod sets them before it starts QEMU.
type VM struct {
	QEMU      string            `yaml:"qemu" default:"qemu-system-x86_64" doc:"QEMU binary; a bare name is searched in PATH."`
	Accel     string            `yaml:"accel" default:"auto" enum:"auto,kvm,tcg" doc:"Accelerator; auto takes KVM where it works."`
	Machine   string            `yaml:"machine" default:"pc" doc:"QEMU machine type; a versioned one lets hosts with different QEMU builds protect the VM."`
	CPU       string            `yaml:"cpu" default:"qemu64" doc:"QEMU CPU model; must exist on both hosts, so not 'host' unless they are alike. colod create, protect and import choose the best that both hosts have. With KVM, no VM gets tsc-deadline and invtsc: its timers would be late after a takeover."`
	SMP       int               `yaml:"smp" default:"1" min:"1" max:"255" doc:"Number of virtual CPUs."`
	Memory    Size              `yaml:"memory" required:"true" example:"256M" doc:"The VM's memory. Each host needs twice as much, plus 256 MiB."`
	BootCD    bool              `yaml:"boot_cd" default:"false" doc:"Boot from the last of cdroms. Otherwise the VM boots from a CD only if no disk has a system, or under UEFI if no system has made a boot entry."`
	Firmware  string            `yaml:"firmware" default:"bios" enum:"bios,uefi" encode:"set" doc:"Firmware that boots the VM. uefi needs the package ovmf (Fedora: edk2-ovmf) on all hosts. The VM's UEFI variables, such as its boot entries, follow it to the other host."`
	NVRAM     string            `yaml:"nvram" default:"" encode:"set" doc:"File in which this host keeps the VM's UEFI variables. colod makes a missing one. Empty means a file in state_dir."`
	Kernel    string            `yaml:"kernel" default:"" doc:"Kernel to boot directly; empty means that the VM boots from its disks."`
	Initrd    string            `yaml:"initrd" default:"" doc:"Initial RAM disk of the kernel."`
	Append    string            `yaml:"append" default:"" doc:"Kernel command line."`
	Args      []string          `yaml:"args" list:"verbatim" doc:"Further QEMU arguments, one per list item. Options that colod sets itself are not allowed, such as -m, -cpu, -machine, -accel, -kernel, -netdev, -qmp, -incoming, -daemonize and -S. -smp may only group the processors, as in sockets=2,threads=1. A disk that the VM writes belongs in disks, because only those are replicated. No passwords: every user of the host sees the arguments. QEMU reads a secret from a file (-object secret,file=...)."`
	Env       map[string]string `yaml:"env" doc:"Environment variables added for QEMU."`
	Reach     []string          `yaml:"reach" doc:"What QEMU may use besides the VM's disks and what args, env and qemu name: paths of files and directories, the word network for TCP and UDP, or the word everything, which ends its confinement."`
	Allocator string            `yaml:"allocator" default:"auto" enum:"auto,system" doc:"Memory allocator of QEMU. auto uses jemalloc if it is installed (Debian: libjemalloc2), which makes checkpoints of QEMU 10 and 11 shorter. system uses the C library."`
	Adopt     bool              `yaml:"adopt" default:"false" doc:"Another program starts the VM, such as libvirt. colod then waits for colod adopt, and only starts secondaries itself."`
	Screen    bool              `yaml:"screen" default:"false" encode:"set" doc:"Give the VM a screen and a keyboard for colod vnc and the web page. Debian's GRUB needs a screen under BIOS, so commands and playbooks give new VMs one. They are part of the VM's hardware: a change takes effect at its next start (colod set --restart). If args define a display device, the VM gets no other one."`
	Agent     string            `yaml:"agent" default:"" encode:"set" doc:"Empty gives the VM a port for the QEMU guest agent (package qemu-guest-agent). If an agent answers, colod keeps the VM's clock right, and freezes its file systems for backups. With true, colod also reports an agent that does not answer. With false, the VM has no port. A path is the unix socket of a port that args define, and colod only checks that the agent answers."`
	DiskBus   string            `yaml:"disk_bus" default:"virtio" enum:"virtio,scsi,ide" encode:"set" doc:"What the VM's disks are connected to. With scsi they are /dev/sda, /dev/sdb and so on, fstrim in the VM frees space in the image files of both hosts, and the VM needs the driver virtio_scsi. ide is slow, and is for systems without virtio drivers, such as a Windows that has just been moved: at most 4 disks, and not with machine q35. It is part of the VM's hardware: a change takes effect at its next start (colod set --restart)."`
	OnCrash   string            `yaml:"on_crash" default:"stay" enum:"reboot,stay" encode:"set" doc:"What happens if the VM's operating system crashes or hangs. With reboot, the VM has a panic device (pvpanic) and a watchdog device (i6300esb), and colod reboots a VM that has crashed, up to 3 times within an hour. With stay, it has neither, and waits for a person. The devices are part of the VM's hardware: a change takes effect at its next start (colod set --restart)."`
	Grace     Duration          `yaml:"grace" default:"3m" doc:"How long the VM may take to shut itself down. A command then fails, and the VM keeps running. 0s kills it at once."`

	// Variables is the size in bytes that the file of UEFI variables must have. It is set only if
	// QEMU continues from the memory of the primary or of a snapshot, which gives the size.
	Variables int64 `yaml:"-"`
	// RunsOn is the accelerator of the primary's QEMU: kvm, tcg, or "" if it is not known. It is
	// set for the secondary.
	RunsOn string `yaml:"-"`
	// Tunnels is set for the secondary of a VM whose network card offers segmentation of tunnels.
	// See qmp.QEMUConfig.
	Tunnels bool `yaml:"-"`
	// Traits are chosen when the VM boots, and its secondaries get the same.
	Traits hardware.Traits `yaml:"-"`
	// State is the file with the saved memory from which the VM resumes. If it is "", the VM boots.
	State string `yaml:"-"`
}

// Disk is one disk of the VM.
type Disk struct {
	Path   string `yaml:"path" required:"true" example:"/var/lib/colod-images/guest1.qcow2" doc:"Image file or block device on this host. Of a replicated disk each host has its own: the one that starts the VM for the first time must have it, and colod makes the others."`
	Format string `yaml:"format" default:"qcow2" enum:"raw,qcow2" doc:"Format of the image."`
	Size   Size   `yaml:"size" required:"true" example:"8G" doc:"Virtual size. colod enlarges an image file that is smaller, also while the VM runs. An image that is larger is refused."`
	Kind   string `yaml:"kind" default:"replicated" enum:"replicated,shared" refused:"shared-writable=a disk that both hosts see and the VM writes is not offered: both copies of the VM would write it, and what the lost one wrote since the last checkpoint could not be taken back; use kind replicated with an image on each host, or let the VM itself mount a network file system" doc:"replicated means that every write also goes to the image on the secondary's host. shared means one image that all hosts see, and that the VM can only read."`
	Serial string `yaml:"serial" default:"" encode:"set" doc:"Serial number that the VM sees, which names the disk in /dev/disk/by-id. Up to 36 characters; with disk_bus virtio or ide the VM sees the first 20. A change takes effect at the VM's next start."`
	WWN    string `yaml:"wwn" default:"" encode:"set" doc:"World Wide Name that the VM sees, in quotes: '0x5000c50015ea71ac'. Not with disk_bus virtio. A change takes effect at the VM's next start."`
	Zeros  string `yaml:"zeros" default:"keep" enum:"keep,free" encode:"set" doc:"free gives the space of blocks that the VM fills with zeros back to the host, in the images of both hosts."`
}

// Hold has the limits of the comparison timeout.
type Hold struct {
	Min Duration `yaml:"min" default:"5ms" doc:"Shortest comparison timeout."`
	Max Duration `yaml:"max" default:"200ms" doc:"Longest comparison timeout."`
}

// Epoch configures periodic checkpoints.
type Epoch struct {
	Interval     Duration `yaml:"interval" default:"25ms" doc:"Time between two checkpoints while the VM sends or receives something, at least 5ms. With latency_bound it is the longest time. While both have their defaults, output causes a checkpoint at once. A quiet VM gets a checkpoint about once a second."`
	LatencyBound Duration `yaml:"latency_bound" default:"0s" doc:"Longest time that output may wait. colod then chooses the interval by how long checkpoints take. If they are too long for the bound, the VM still runs for a quarter of their time. 0s means no limit."`
}

// Checkpoint configures checkpoints.
type Checkpoint struct {
	IdleInterval       Duration `yaml:"idle_interval" default:"10s" doc:"Longest time without a checkpoint; 0s means no limit. A checkpoint proves that the secondary can still be reached. In lockstep it may come up to a tenth later, so that no client waits for a response when it begins. While the VM waits for a slow disk, it may come a minute later."`
	DirtyLimit         Size     `yaml:"dirty_limit" default:"16M" doc:"In lockstep, how much changed memory may accumulate before a checkpoint is taken in the background. The next divergence holds output for as long as it takes to send this memory. Such checkpoints take at most 1 % of the time, unless max_pause needs more of them. 0M means no limit."`
	MaxPause           Duration `yaml:"max_pause" default:"100ms" encode:"set" doc:"Longest time for which a checkpoint should keep clients waiting. The VM itself is usually paused for less. colod takes checkpoints often enough for that. A VM that changes memory fast is slowed by them, up to max_slowdown_percent. colod status shows by how much, and whether pauses are longer. 0s means no limit."`
	MaxSlowdownPercent int      `yaml:"max_slowdown_percent" unit:"%" default:"10" min:"1" max:"100" encode:"set" doc:"Share of its time that the VM may lose to keep max_pause, beyond what it would lose without that limit. Past that, pauses get longer. This concerns programs that keep rewriting much memory, such as those with a garbage collector. 100 keeps max_pause at any price."`
	Timeout            Duration `yaml:"timeout" default:"10s" doc:"If a checkpoint takes longer, the other side counts as lost. A large one may take as long as it carries at least 8 MiB of memory per second."`
	Retrigger          Duration `yaml:"retrigger" default:"1s" doc:"Time after which colod repeats a request for a checkpoint that QEMU has not begun."`
	SyncTimeout        Duration `yaml:"sync_timeout" default:"10m" doc:"Longest time in which the first copy of the VM to the other host makes no progress. The copy itself may take as long as it needs."`
}

// Start configures when a VM starts again after a power cut.
type Start struct {
	Order int      `yaml:"order" default:"0" min:"0" max:"1000000" doc:"VMs with a lower number start first, and those with the same number together. 0 means after all VMs that have a number."`
	Delay Duration `yaml:"delay" default:"0s" doc:"How long later VMs wait after this one has started."`
}

// Verify configures the regular comparison of the disks of both hosts.
type Verify struct {
	Every Duration `yaml:"every" default:"0s" encode:"set" doc:"Time between two comparisons of the disks of both hosts, from 1h to 366d. 0s stands for a week. They run while the VM is protected."`
	Rate  Size     `yaml:"rate" unit:"/s" default:"32M" encode:"set" doc:"How much of its disks each host reads per second for a comparison. One in the background reads an eighth of that while the VM waits for processors."`
}

// Interval returns the time between two comparisons. The default stays 0 in the VM's entry, because
// stored entries and the values that hosts compare must not change with the release.
func (v Verify) Interval() time.Duration {
	if v.Every == 0 {
		return 7 * 24 * time.Hour
	}
	return v.Every.D()
}

// State configures the stream that carries the VM's memory and devices between the hosts.
type State struct {
	Encryption string `yaml:"encryption" default:"tls" enum:"tls,plain" doc:"plain sends the VM's memory unencrypted. It is for a dedicated network between the hosts. A change needs a new secondary."`
	Transport  string `yaml:"transport" default:"auto" enum:"auto,copy" doc:"How this host moves the state between QEMU and the network. auto lets the kernel move it where possible (encryption plain). copy always copies."`
	// Only the sending host needs Differences.
	Differences Room `yaml:"differences" default:"auto" encode:"set" doc:"Memory that each host uses per VM to remember its pages as they were sent, so that a checkpoint sends only what has changed in them, where that is faster. It shortens the pause at 1 Gbit/s. auto is a sixteenth of the VM's memory, but at least 64M and at most 256M. 0M sends whole pages."`
}

// Load reads, checks and completes the file for a daemon. If the file could be read, the error is
// of type [Problems].
func Load(path string) (*Config, error) {
	data, err := read(path)
	if err != nil {
		return nil, err
	}
	return Parse(path, data)
}

// LoadToExtend is like Load, but also accepts a file that lists no VM yet.
func LoadToExtend(path string) (*Config, error) {
	data, err := read(path)
	if err != nil {
		return nil, err
	}
	c, d := parse(path, data)
	d.problems = slices.DeleteFunc(d.problems, func(p Problem) bool { return p.Key == "pairs" && len(c.Pairs) == 0 })
	if len(d.problems) > 0 {
		return nil, d.sorted()
	}
	return c, nil
}

// Host has the checks that need to look at this host. Each returns what is wrong and how to fix it,
// or "" for both if nothing is wrong.
type Host struct {
	Bridge func(n Network) (key, what, cure string) // key is below network
	CDROM  func(path string) (what, cure string)
	// Guest checks whether this host's QEMU can run the VM. key is below vm.
	Guest func(vm *VM) (key, what, cure string)
}

// Check reads a file as Load does, for a person who is about to use it, so warnings count as
// problems too. The checks of host run only if the file is for this host. host may be nil.
func Check(path string, host *Host) (*Config, error) {
	data, err := read(path)
	if err != nil {
		return nil, err
	}
	return CheckText(path, data, host)
}

// CheckText is like Check, for a text that is to become the content of the file at path.
func CheckText(path string, data []byte, host *Host) (*Config, error) {
	c, d := parse(path, data)
	if host != nil && isHere(c.Listen) {
		checker{d}.hostBridges(c, host.Bridge)
		checker{d}.hostCDROMs(c, host.CDROM)
		checker{d}.checkVMsOnHost(c, host.Guest)
	}
	if all := append(d.problems, d.warnings...); len(all) > 0 {
		return nil, sorted(all)
	}
	return c, nil
}

func read(path string) ([]byte, error) {
	data, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrPermission): // colod config check, run as root, would not show this
		return nil, fmt.Errorf("read configuration: %w; run this as root, or let the service's user read it: chown root:colod %s; chmod 640 %[2]s", err, path)
	case err != nil:
		return nil, fmt.Errorf("read configuration: %w", err)
	}
	return data, nil
}

// Parse checks data as the content of the file at path. The error is of type [Problems], and has
// every problem found.
func Parse(path string, data []byte) (*Config, error) {
	c, d := parse(path, data)
	if len(d.problems) > 0 {
		return nil, d.sorted()
	}
	return c, nil
}

func parse(path string, data []byte) (*Config, *decoder) {
	c := &Config{File: path}
	d := decode(path, data, c)
	if !d.broken {
		validate(c, d)
	}
	// Mistakes below notify become warnings, because they must not keep a VM from starting.
	d.forgive(&c.Notify)
	c.Warnings = sorted(d.warnings)
	if len(d.problems) == 0 {
		c.complete()
	}
	return c, d
}

// complete fills in the values that follow from other keys.
func (c *Config) complete() {
	dir := filepath.Dir(c.File)
	files := []*string{&c.TLS.CA, &c.TLS.Cert, &c.TLS.Key}
	if e := c.Arbiter.Etcd; e != nil {
		for i, p := range []*string{&e.CA, &e.Cert, &e.Key} {
			if *p == "" {
				*p = *files[i]
			}
			files = append(files, p)
		}
	}
	absolute(dir, files...)
	c.API.complete(c)
	absolute(dir, &c.Notify.CA, &c.Notify.Mail.PasswordFile, &c.Notify.Webhook.HeaderFile)
	for i := range c.Pairs {
		c.Pairs[i].VM.completeAgent()
		c.Pairs[i].completeCards()
		if !c.Pairs[i].Fencing.Used() {
			c.Pairs[i].Fencing = c.Fencing
		}
	}
}

// absolute resolves relative paths against dir. An empty path stays empty.
func absolute(dir string, paths ...*string) {
	for _, p := range paths {
		if *p != "" && !filepath.IsAbs(*p) {
			*p = filepath.Join(dir, *p)
		}
	}
}

// Peers returns the names of the VM's hosts other than the given host, in the order of the list.
func (p *Pair) Peers(host string) []string {
	var names []string
	for _, n := range p.Nodes {
		if n.Name != host {
			names = append(names, n.Name)
		}
	}
	return names
}

// NodeOf returns the entry of the named host. Its Name is "" if the VM does not list that host.
func (p *Pair) NodeOf(name string) PairNode {
	for _, n := range p.Nodes {
		if n.Name == name {
			return n
		}
	}
	return PairNode{}
}

// Addresses returns the TCP addresses at which the host can be reached, the preferred one first.
func (n PairNode) Addresses() []string {
	if n.Address == "" {
		return nil
	}
	return append([]string{n.Address}, n.Paths...)
}

// First reports whether the given host becomes the primary of a new VM.
func (p *Pair) First(host string) bool { return len(p.Nodes) > 0 && p.Nodes[0].Name == host }

// HardwareAddr returns the card's MAC address. The configuration must have been checked.
func (n *Network) HardwareAddr() net.HardwareAddr {
	a, _ := net.ParseMAC(n.MAC)
	return a
}

// KeptCertificate returns the file in which colod keeps the last usable certificate for a purpose,
// with its key.
func (c *Config) KeptCertificate(purpose string) string {
	return filepath.Join(c.StateDir, "certificates", purpose)
}
