package qmp

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
)

// MaxCDROMs bounds the CDs of a VM.
const MaxCDROMs = 8

// cdromSlot is the slot of the CDs' controller on the PCI bus: far from the slots that QEMU gives
// to other devices, which therefore keep their places when a VM gets its first CD.
const cdromSlot = "0x1e"

// CDROMArgs are QEMU's arguments for CDs with these images, which nobody writes.
//
// The controller is virtio's: kernels for clouds have a driver for it, and often none for IDE and
// SATA. packed=on and use-disabled-flag=off are there for the reasons that [AgentArgs] gives.
func CDROMArgs(images []string) []string {
	if len(images) == 0 {
		return nil
	}
	a := []string{"-device", "virtio-scsi-pci,id=cdroms,addr=" + cdromSlot + ",num_queues=1,use-disabled-flag=off,packed=on"}
	for i, path := range images {
		name, err := json.Marshal(path)
		if err != nil {
			panic(err) // a string can always be marshalled
		}
		// Without locks: a copy of the VM on this host reads the same file.
		node := fmt.Sprintf(`{"driver":"raw","node-name":%q,"read-only":true,"file":{"driver":"file","filename":%s,"read-only":true,"locking":"off"}}`,
			CDROMNode(i), name)
		a = append(a, "-blockdev", node, "-device", fmt.Sprintf("scsi-cd,id=cdrom%d,bus=cdroms.0,scsi-id=%d,drive=%s", i, i, CDROMNode(i)))
	}
	return a
}

// CDROMNode is the block node that the VM's CD i is on.
func CDROMNode(i int) string { return "colod-cdrom" + strconv.Itoa(i) }

// HostFileError is why a file of this host cannot be used for a VM.
type HostFileError struct{ What, Cure string }

func (e *HostFileError) Error() string { return e.What + ": " + e.Cure }

// CDROMSize is the size of a CD's image in bytes. The error is a [HostFileError].
func CDROMSize(path string) (int64, error) {
	bad := func(what, cure string) (int64, error) { return 0, &HostFileError{what, cure} }
	f, err := os.Open(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return bad("the CD image "+path+" does not exist on this host", "copy it from the other host, or correct the path")
	case err != nil:
		return bad("the CD image cannot be read: "+err.Error(), "let the user colod read it")
	}
	defer f.Close()
	st, err := f.Stat()
	switch {
	case err != nil:
		return bad("the CD image cannot be read: "+err.Error(), "copy it again")
	case !st.Mode().IsRegular():
		return bad("the CD image "+path+" is not a file", "copy the CD to a file")
	case st.Size() == 0:
		return bad("the CD image "+path+" is empty", "copy it again")
	}
	return st.Size(), nil
}
