package disk

import (
	"encoding/json"
	"fmt"
	"path/filepath"
)

// This file builds QEMU's arguments for a VM's disks: the devices, and the block nodes below them.
// Each replicated disk is on a quorum, a node that sends each write to all its children. A
// secondary also has two overlays above its image: active for its own writes, and hidden for what
// the primary has overwritten since the last checkpoint.

// obj is one JSON object for QEMU's block layer.
type obj map[string]any

// Args are QEMU's arguments for the disks: of the primary, or, with incoming, of a secondary, whose
// overlays must be there (see [Layout.MakeOverlays]). What the VM sees is the same in both.
func (l *Layout) Args(incoming bool) []string {
	if l.Empty() {
		return nil
	}
	var a []string
	if l.Bus == SCSI || l.Bus == IDE { // Windows then finds the controller, and starts with its driver when the disks are moved to it
		a = []string{"-device", "virtio-scsi-pci,id=disks,addr=" + scsiSlot + ",use-disabled-flag=off,packed=on"}
	}
	for i := range l.Disks {
		for _, g := range l.graph(i, incoming) {
			a = append(a, "-blockdev", text(g))
		}
		if a = append(a, "-device", l.device(i)+l.formatNumbers(i)); l.FollowsCD {
			a[len(a)-1] += fmt.Sprint(",bootindex=", i+1)
		}
	}
	return a
}

// scsiSlot is the slot of the disks' controller on the PCI bus, between the slots of package qmp
// for the agent's port and for CDs.
const scsiSlot = "0x1d"

// maxIO is the most that the VM reads, writes or trims at once on a SCSI disk.
const maxIO = 2 << 20

// device is what the VM sees of a disk.
//
// The VM stops at an error, and its request is made again when it is resumed: an error is for the
// operator to repair, never for the VM to see.
//
// The quorum passes no discards on, but zeros that may become holes. So a SCSI disk takes no UNMAP
// (max_unmap_size=0): Linux then trims with WRITE SAME, which is such a write of zeros. A block
// device may have no other way than to write them out, which would take hours. So on a block device
// the VM is told that it cannot trim (discard_granularity=0).
//
// Before a secondary takes a write, it copies what is overwritten, and it looks for zeros in it. A
// checkpoint waits for that, so max_io_size bounds what Linux trims at once, which would be 2 GiB.
//
// use-disabled-flag=off and packed=on are there for the reasons that package qmp gives for the
// network card and the agent's port.
func (l *Layout) device(i int) string {
	const errors = "werror=stop,rerror=stop"
	if l.Bus == IDE {
		return fmt.Sprintf("ide-hd,id=%s,bus=ide.%d,unit=%d,drive=%s,%s,discard_granularity=0", deviceName(i), i/2, i%2, nodeDisk(i), errors)
	}
	if l.Bus == SCSI {
		trim := fmt.Sprintf("max_unmap_size=0,max_io_size=%d", maxIO)
		if l.Disks[i].Device {
			trim = "discard_granularity=0"
		}
		return fmt.Sprintf("scsi-hd,id=%s,bus=disks.0,scsi-id=%d,drive=%s,%s,%s", deviceName(i), i, nodeDisk(i), errors, trim)
	}
	return fmt.Sprintf("virtio-blk-pci,id=%s,drive=%s,%s,use-disabled-flag=off", deviceName(i), nodeDisk(i), errors)
}

// formatNumbers returns the properties for the serial number and the WWN of a disk. Linux names a
// SCSI disk after device_id, which newer QEMUs refuse to take from a serial number of more than 20
// characters.
func (l *Layout) formatNumbers(i int) (properties string) {
	d := &l.Disks[i]
	if d.Serial != "" {
		if properties = fmt.Sprintf(",serial=%.20s", d.Serial); l.Bus == SCSI {
			properties = fmt.Sprintf(",serial=%s,device_id=%.20s", d.Serial, d.Serial)
		}
	}
	if d.WWN != "" {
		properties += ",wwn=" + d.WWN
	}
	return properties
}

// graph is the block nodes of one disk, in the order in which they are made.
func (l *Layout) graph(i int, incoming bool) []obj {
	d := &l.Disks[i]
	if d.Kind == Shared {
		return []obj{{"driver": d.Format, "node-name": nodeDisk(i), "read-only": true, "file": d.file(true)}}
	}
	g := []obj{{"driver": d.Format, "node-name": nodeBase(i), "discard": "unmap", "file": d.file(false)}}
	child := nodeBase(i)
	if incoming {
		if l.holes(i) {
			// After a takeover, too: QEMU's replication driver stays in the graph, and passes zeros
			// on as data.
			g[0]["detect-zeroes"] = "unmap"
		}
		child = nodeTop(i)
		hidden, active := overlay(nodeHidden(i), l.hidden(i)), overlay(nodeActive(i), l.active(i))
		hidden["backing"], active["backing"] = nodeBase(i), hidden
		g = append(g, obj{"driver": "replication", "node-name": child, "mode": "secondary", "top-id": nodeDisk(i), "file": active})
	}
	// A quorum of one can be given a second child while the VM runs. Reads come from the first
	// child.
	top := obj{"driver": "quorum", "node-name": nodeDisk(i), "read-pattern": "fifo", "vote-threshold": 1, "children": []string{child}}
	if l.holes(i) {
		top["discard"] = "unmap"
	}
	if d.FreeZeros {
		top["detect-zeroes"] = "unmap"
	}
	return append(g, top)
}

// holes reports whether the image of a disk is to get holes while the VM runs.
func (l *Layout) holes(i int) bool {
	return l.Bus == SCSI && !l.Disks[i].Device || l.Disks[i].FreeZeros
}

// overlay returns the block node of a secondary's overlay. QEMU empties it in each checkpoint,
// while the VM is paused, so nothing in that may wait for the host's disk:
//
//   - It is not flushed. What it holds counts only after a takeover.
//   - Its tables are cleared by plain writes. File systems write a range out before they make it a
//     hole, so the blkdebug node above the file turns zeros into data.
func overlay(node, path string) obj {
	plain := obj{"driver": "blkdebug", "image": overlayFile(node, path, false), "opt-write-zero": zerosAlign}
	return obj{"driver": QCOW2, "node-name": node, "file": plain}
}

func overlayFile(node, path string, flush bool) obj {
	f := file(path)
	f["node-name"], f["cache"] = node+"-file", obj{"no-flush": !flush}
	return f
}

// file is the lowest block node of an image. locking makes QEMU refuse an image that another
// process writes, also where it cannot use locks of open file descriptions and would otherwise
// continue without locks.
func (d *Disk) file(readOnly bool) obj {
	f := file(d.Path)
	if d.Device {
		f["driver"] = "host_device"
	}
	f["locking"] = "on"
	if readOnly {
		f["read-only"] = true
	} else {
		f["discard"] = "unmap"
	}
	return f
}

func file(path string) obj { return obj{"driver": "file", "filename": path} }

// remote is one of the other host's exports, through the stream's socket.
func remote(node, sock, export string) obj {
	return obj{
		"driver": "nbd", "node-name": node, "export": export, "discard": "unmap",
		"server": obj{"type": "unix", "path": sock},
	}
}

func text(o obj) string {
	b, err := json.Marshal(o)
	if err != nil {
		panic(err) // strings, numbers and maps of them only
	}
	return string(b)
}

func (l *Layout) active(i int) string {
	return filepath.Join(l.Dir, fmt.Sprintf("disk%d-active.qcow2", i))
}
func (l *Layout) hidden(i int) string {
	return filepath.Join(l.Dir, fmt.Sprintf("disk%d-hidden.qcow2", i))
}

// Name is the block node that the VM's disk i is on.
func Name(i int) string { return nodeDisk(i) }
