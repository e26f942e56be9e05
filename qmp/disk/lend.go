package disk

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"strings"
	"time"

	"colod/internal/util/bounded"
)

// This file lets colod reach the block nodes of a primary's QEMU. To lend a node is to export it by
// NBD for a while. A primary's QEMU has one NBD server. A backup, a comparison and a verification
// share it: the first of them starts the server, and the last one stops it.

// export is an entry of query-block-exports.
type export struct {
	ID   string `json:"id"`
	Down bool   `json:"shutting-down"`
}

func exports(ctx context.Context, q QMP) (all []export, err error) {
	return all, q.Run(ctx, "query-block-exports", nil, &all)
}

// listen has the server of a primary's QEMU listen on the unix socket sock, if it does not yet.
func listen(ctx context.Context, q QMP, sock string) error {
	all, err := exports(ctx, q)
	if err != nil || len(all) > 0 {
		return err
	}
	if err := q.Run(ctx, "nbd-server-stop", nil, nil); err != nil && !absent(err) { // a server that an interrupted caller has left
		return err
	}
	if err := os.Remove(sock); err != nil && !errors.Is(err, fs.ErrNotExist) { // QEMU leaves its socket behind
		return err
	}
	return q.Run(ctx, "nbd-server-start", obj{"addr": obj{"type": "unix", "data": obj{"path": sock}}, "max-connections": 0}, nil)
}

// lend exports a block node for a comparison, and returns the export's name.
func lend(ctx context.Context, q QMP, node string, more obj) (name string, err error) {
	name = exportPrefix + node
	o := obj{"type": "nbd", "id": name, "node-name": node, "name": name}
	maps.Copy(o, more)
	return name, q.Run(ctx, "block-export-add", o, nil)
}

// unlend ends the exports whose IDs begin with prefix, and the server if nobody else needs it.
func unlend(ctx context.Context, q QMP, prefix string) error {
	for ended, wait := false, time.Duration(0); ; ended, wait = true, min(2*wait+time.Millisecond, pollInterval) {
		all, err := exports(ctx, q)
		if err != nil {
			return err
		}
		left := 0
		for _, e := range all {
			if !strings.HasPrefix(e.ID, prefix) {
				continue
			}
			left++
			if e.Down {
				continue
			}
			if err := q.Run(ctx, "block-export-del", obj{"id": e.ID, "mode": "hard"}, nil); err != nil && !absent(err) {
				return err
			}
		}
		switch {
		case left > 0:
			if err := bounded.Sleep(ctx, wait); err != nil {
				return err
			}
		case !ended || len(all) > 0:
			return nil
		default:
			if err := q.Run(ctx, "nbd-server-stop", nil, nil); err != nil && !absent(err) {
				return err
			}
			return nil
		}
	}
}
