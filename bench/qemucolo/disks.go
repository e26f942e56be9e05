package qemucolo

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"strconv"

	"colod/coordinator/config"
	"colod/deploy/lab"
)

// This file replicates the lab's unformatted disks for QEMU's own COLO, with the graph of QEMU's
// docs/block-replication.txt. Both hosts of a lab without daemons begin with equal images, and the
// VM does not write them before COLO runs. So they need no mirror.
//
// This replication does less work than colod's: it has no activity log and no TLS, and it never
// syncs its overlays.

// portDisks is that of the secondary's NBD server.
const portDisks = 9006

type object = map[string]any

func nameNode(kind string, disk int) string { return kind + strconv.Itoa(disk) }

func openImage(name, format, path string) object {
	return object{"driver": format, "node-name": name, "file": object{"driver": "file", "filename": path}}
}

// prepareDisks returns QEMU's arguments for the disks of a host. It makes the secondary's overlays.
func (c *Chain) prepareDisks(ctx context.Context, node string) (args []string, err error) {
	for i, d := range c.lab.UnformattedDisks(node) {
		top, child := nameNode("quorum", i), nameNode("image", i)
		graph := []object{openImage(child, d.Format, d.Image)}
		if node == lab.HostB {
			size, err := config.ParseSize(d.Size)
			if err != nil {
				return nil, err
			}
			var below any = child
			for _, kind := range []string{"hidden", "active"} {
				path := d.Image + "." + kind
				if out, err := exec.CommandContext(ctx, "qemu-img", "create", "-q", "-f", "qcow2", path, fmt.Sprint(int64(size))).CombinedOutput(); err != nil {
					return nil, fmt.Errorf("make an overlay: %w: %s", err, out)
				}
				overlay := openImage(nameNode(kind, i), "qcow2", path)
				overlay["cache"] = object{"no-flush": true} // as cheap as on the ramfs that QEMU's documentation advises
				overlay["backing"], below = below, overlay
			}
			child = nameNode("replication", i)
			graph = append(graph, object{"driver": "replication", "node-name": child, "mode": "secondary", "top-id": top, "file": below})
		}
		graph = append(graph, object{"driver": "quorum", "node-name": top, "read-pattern": "fifo", "vote-threshold": 1, "children": []string{child}})
		for _, g := range graph {
			text, err := json.Marshal(g)
			if err != nil {
				return nil, err
			}
			args = append(args, "-blockdev", string(text))
		}
		args = append(args, "-device", "virtio-blk-pci,drive="+top)
	}
	return args, nil
}

// connectDisks makes the secondary's images further children of the primary's quorums.
func (c *Chain) connectDisks(ctx context.Context) error {
	primary, secondary := c.Primary.Monitor(), c.Secondary.Monitor()
	host, port := lab.HostBIPv4, strconv.Itoa(portDisks)
	for i := range c.lab.UnformattedDisks(lab.HostB) {
		if i == 0 {
			if err := secondary.Run(ctx, "nbd-server-start", object{"addr": object{"type": "inet", "data": object{"host": host, "port": port}}}, nil); err != nil {
				return err
			}
		}
		image, child := nameNode("image", i), nameNode("replication", i)
		if err := secondary.Run(ctx, "nbd-server-add", object{"device": image, "writable": true}, nil); err != nil {
			return err
		}
		remote := object{"driver": "nbd", "export": image, "server": object{"type": "inet", "host": host, "port": port}}
		if err := primary.Run(ctx, "blockdev-add", object{"driver": "replication", "node-name": child, "mode": "primary", "file": remote}, nil); err != nil {
			return err
		}
		if err := primary.Run(ctx, "x-blockdev-change", object{"parent": nameNode("quorum", i), "node": child}, nil); err != nil {
			return err
		}
	}
	return nil
}
