package vmimport

import "fmt"

// This file has the errors for disks that colod cannot import, so that the readers of all
// hypervisors' formats use the same words. setting is the hypervisor's own name for the cause.

func refuseShared(disk, setting string) error {
	return fmt.Errorf("disk %s is shared (%s): a disk that several VMs write cannot be replicated; take it out, or let the VM mount a network file system",
		disk, setting)
}

func refuseTransient(disk, setting string) error {
	return fmt.Errorf("disk %s is not persistent (%s): its writes are discarded when the VM ends, and colod would keep them; remove that setting, or take the disk out",
		disk, setting)
}
