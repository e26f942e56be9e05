package stories

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// unknownToStandIn in a host's log fails the story: colod needs something that the stand-in has to
// learn.
const unknownToStandIn = "the stand-in does not know this"

// blockLayer stands in for the block layer of QEMU. It knows block nodes by colod's names, and does
// not follow their graph. Copies and replicated writes are real: they pass colod's streams into the
// other host's images.
type blockLayer struct {
	mu      sync.Mutex
	images  []image
	nodes   map[string]*node
	jobs    map[string]*job
	exports map[string]*nodeExport // by ID
	drives  map[string]any         // the block node of each device
	server  net.Listener
	clients []net.Conn
}

type node struct {
	disk     int
	bitmaps  map[string]*bitmap
	remote   *remote  // of an NBD client
	attached bool     // to the quorum
	frozen   [][]byte // the blocks of a snapshot
}

type bitmap struct {
	dirty    map[int64]bool
	disabled bool
}

type job struct {
	ID     string `json:"id"`
	Status string `json:"status"`
	Error  string `json:"error,omitempty"`
	target *node
}

// arguments are those of all commands.
type arguments struct {
	Children                                                                   []json.RawMessage
	Node, Name, ID, Device, Target, Sync, Bitmap, Driver, Export, Path, Parent string
	NodeName                                                                   string `json:"node-name"`
	JobID                                                                      string `json:"job-id"`
	Disabled                                                                   bool
	Size                                                                       int64
	Value                                                                      any
	Bitmaps                                                                    []json.RawMessage
	Server                                                                     struct{ Path string }
	Addr                                                                       struct{ Data struct{ Path string } }
	Actions                                                                    []struct {
		Type string
		Data arguments
	}
}

// errAbsent has words by which colod knows that something is not there.
var errAbsent = errors.New("Cannot find device") //lint:ignore ST1005 these are QEMU's words

var diskNumber = regexp.MustCompile(`\d+`)

func (b *blockLayer) addNode(name string) *node {
	disk, _ := strconv.Atoi(diskNumber.FindString(name))
	b.nodes[name] = &node{disk: disk, bitmaps: map[string]*bitmap{}}
	return b.nodes[name]
}

func (n *node) mark(block int64) {
	for _, m := range n.bitmaps {
		if !m.disabled {
			m.dirty[block] = true
		}
	}
}

// writeAsVM changes a block wherever QEMU would, and reports whether all replicas have it.
func (b *blockLayer) writeAsVM(disk int, block int64, offset int, text string) (replicated bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if log := b.nodes[fmt.Sprint("colod-log", disk)]; disk >= len(b.images) || log != nil && log.remote.write(block, nil) != nil {
		return false
	}
	// The VM has the block in its cache. If it wrote damage back, it would itself destroy a marker.
	data := bytes.ReplaceAll(b.images[disk].read(block), []byte(strings.ToLower(markerPrefix)), []byte(markerPrefix))
	copy(data[offset:], text)
	b.images[disk].write(block, data)
	replicated = true
	for name, n := range b.nodes {
		if name == fmt.Sprint("colod-disk", disk) || name == fmt.Sprint("colod-base", disk) {
			n.mark(block)
		} else if n.attached && n.disk == disk && n.remote.write(block, data) != nil {
			replicated = false
		}
	}
	for _, j := range b.jobs {
		if j.Status == "ready" && j.target.disk == disk {
			b.copyBlocks(j, func(at int64) bool { return at == block })
		}
	}
	return replicated
}

func (b *blockLayer) copyBlocks(j *job, isWanted func(block int64) bool) {
	m := b.images[j.target.disk]
	for block := range m.size() / blockSize {
		if j.target.remote == nil || !isWanted(block) {
			continue
		}
		if err := j.target.remote.write(block, m.read(block)); err != nil {
			j.Status, j.Error = "concluded", err.Error()
			return
		}
	}
}

// run carries out a command of the monitor. The caller holds mu.
func (b *blockLayer) run(command string, a arguments) (result any, err error) {
	n := b.nodes[cmp.Or(a.NodeName, a.Node)]
	if n == nil && command != "blockdev-add" && a.NodeName+a.Node != "" {
		return nil, errAbsent
	}
	switch command {
	case "qmp_capabilities", "object-add", "blockdev-reopen", "job-pause", "job-resume", "block_set_io_throttle", "yank":
	case "human-monitor-command":
		return "", nil
	case "query-block", "query-blockstats", "query-cpus-fast":
		return []any{}, nil
	case "query-named-block-nodes":
		return b.describeNodes(), nil
	case "qom-get":
		return cmp.Or(b.drives[a.Path], ""), nil
	case "qom-set":
		b.drives[a.Path] = a.Value
	case "block_resize":
		err = b.images[n.disk].resize(a.Size)
	case "blockdev-add":
		err = b.openNode(a)
	case "blockdev-del":
		if delete(b.nodes, a.NodeName); n.remote != nil {
			n.remote.disconnect()
		}
	case "x-blockdev-change":
		if n := b.nodes[strings.Replace(a.Parent, "disk", "remote", 1)]; n != nil && !strings.Contains(a.Parent, "delta") {
			n.attached = a.Node != ""
		}
	case "transaction":
		for _, action := range a.Actions {
			if _, err := b.run(action.Type, action.Data); err != nil {
				return nil, err
			}
		}
	case "block-dirty-bitmap-add", "block-dirty-bitmap-remove", "block-dirty-bitmap-disable", "block-dirty-bitmap-merge":
		err = b.changeBitmap(strings.TrimPrefix(command, "block-dirty-bitmap-"), n, a)
	case "query-jobs":
		return slices.Collect(maps.Values(b.jobs)), nil
	case "blockdev-mirror":
		b.jobs[a.JobID] = &job{ID: a.JobID, Status: "ready", target: b.nodes[a.Target]}
		b.copyBlocks(b.jobs[a.JobID], func(int64) bool { return a.Sync == "full" })
	case "blockdev-backup":
		b.jobs[a.JobID] = &job{ID: a.JobID, Status: "pending", target: b.nodes[a.Target]}
		b.copyBlocks(b.jobs[a.JobID], func(block int64) bool { return b.nodes[a.Device].bitmaps[a.Bitmap].dirty[block] })
	case "block-job-cancel", "job-finalize":
		b.jobs[cmp.Or(a.Device, a.ID)].Status = "concluded"
	case "job-dismiss":
		delete(b.jobs, a.ID)
	case "nbd-server-start":
		err = b.startServer(a.Addr.Data.Path)
	case "nbd-server-stop":
		b.stopServer()
	case "query-block-exports":
		return slices.Collect(maps.Values(b.exports)), nil
	case "block-export-add":
		b.exports[a.ID] = &nodeExport{ID: a.ID, layer: b, name: a.Name, node: n, isMarks: strings.Contains(a.NodeName, "marks")}
		if len(a.Bitmaps) > 0 {
			b.exports[a.ID].bitmap = n.bitmaps[strings.Trim(string(a.Bitmaps[0]), `"`)]
		}
	case "block-export-del":
		delete(b.exports, a.ID)
	default:
		err = fmt.Errorf("%s: %s", unknownToStandIn, command)
		fmt.Fprintln(os.Stderr, err)
	}
	return result, err
}

func (b *blockLayer) describeNodes() (all []any) {
	for name, n := range b.nodes {
		var bitmaps []any
		for name, m := range n.bitmaps {
			bitmaps = append(bitmaps, map[string]any{"name": name, "count": len(m.dirty) * blockSize})
		}
		all = append(all, map[string]any{"node-name": name, "image": map[string]any{"virtual-size": b.images[n.disk].size()}, "dirty-bitmaps": bitmaps})
	}
	return all
}

func (b *blockLayer) openNode(a arguments) (err error) {
	if b.nodes[a.NodeName] != nil {
		return errors.New("duplicate nodes with the name " + a.NodeName)
	}
	n := b.addNode(a.NodeName)
	if child := (arguments{}); len(a.Children) > 0 && json.Unmarshal(a.Children[0], &child) == nil { // a quorum around a new block node
		a.Driver, a.Server, a.Export = child.Driver, child.Server, child.Export
	}
	if a.Driver == "nbd" {
		if n.remote, err = dialRemote(a.Server.Path, a.Export); err != nil {
			delete(b.nodes, a.NodeName)
		}
	}
	if strings.HasPrefix(a.NodeName, "colod-then") {
		for block := range b.images[n.disk].size() / blockSize {
			n.frozen = append(n.frozen, b.images[n.disk].read(block))
		}
	}
	return err
}

func (b *blockLayer) changeBitmap(verb string, n *node, a arguments) error {
	m := n.bitmaps[cmp.Or(a.Name, a.Target)]
	switch {
	case verb == "add" && m != nil:
		return errors.New("bitmap already exists")
	case verb == "add":
		n.bitmaps[a.Name] = &bitmap{map[int64]bool{}, a.Disabled}
	case m == nil:
		return errAbsent
	case verb == "remove":
		delete(n.bitmaps, a.Name)
	case verb == "disable":
		m.disabled = true
	}
	for _, text := range a.Bitmaps { // of a merge: each is a name, or a block node and a name
		from := arguments{Node: a.Node}
		if json.Unmarshal(text, &from.Name) != nil && json.Unmarshal(text, &from) != nil || b.nodes[from.Node] == nil || b.nodes[from.Node].bitmaps[from.Name] == nil {
			return errAbsent
		}
		maps.Copy(m.dirty, b.nodes[from.Node].bitmaps[from.Name].dirty)
	}
	return nil
}

func (b *blockLayer) startServer(socket string) error {
	l, err := net.Listen("unix", socket)
	if err != nil {
		return err
	}
	b.server = l
	go accept(l, func(conn net.Conn) {
		serveNBD(conn, func(name string) export {
			b.mu.Lock()
			defer b.mu.Unlock()
			for _, e := range b.exports {
				if e.name == name {
					b.clients = append(b.clients, conn)
					return e
				}
			}
			return nil
		})
	})
	return nil
}

func (b *blockLayer) stopServer() {
	if b.server != nil {
		b.server.Close()
	}
	for _, conn := range b.clients {
		conn.Close()
	}
	b.server, b.clients = nil, nil
	clear(b.exports)
}

// nodeExport is a block node on the NBD server.
type nodeExport struct {
	ID      string `json:"id"`
	layer   *blockLayer
	name    string
	node    *node
	bitmap  *bitmap
	isMarks bool // it has no content
}

func (e *nodeExport) size() int64 { return e.layer.images[e.node.disk].size() }

func (e *nodeExport) read(block int64) []byte {
	if e.node.frozen != nil {
		return e.node.frozen[block]
	}
	return e.layer.images[e.node.disk].read(block)
}

func (e *nodeExport) write(block int64, data []byte) {
	e.layer.mu.Lock()
	defer e.layer.mu.Unlock()
	if e.node.mark(block); !e.isMarks && e.layer.exports[e.ID] == e {
		e.layer.images[e.node.disk].write(block, data)
	}
}

func (e *nodeExport) isDirty(block int64) bool {
	e.layer.mu.Lock()
	defer e.layer.mu.Unlock()
	return e.bitmap.dirty[block]
}
