package vmimport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
)

// MaxDescription is the most bytes that are read of a libvirt domain, or of a VM of Proxmox VE.
const MaxDescription = 4 << 20

// ReadSource reads the VM that a file describes; "-" is standard input. format is the format of a
// disk image, if the user has named one. It returns at once when ctx ends, also while it waits for
// a pipe or a terminal. Reading changes nothing, so the read may end with the process.
func ReadSource(ctx context.Context, source, format string) (*Machine, error) {
	type result struct {
		m   *Machine
		err error
	}
	done := make(chan result, 1)
	go func() {
		m, err := readSourceFile(ctx, source, format)
		done <- result{m, err}
	}()
	select {
	case r := <-done:
		return r.m, r.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// readSourceFile chooses the reader by the file's first bytes.
func readSourceFile(ctx context.Context, source, format string) (*Machine, error) {
	if source == "-" {
		return readDescription(os.Stdin, source)
	}
	f, err := os.Open(source)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("import: %s does not exist", source)
	}
	if err != nil {
		return nil, fmt.Errorf("import: %w", err)
	}
	defer f.Close()
	if _, err := f.Seek(0, io.SeekCurrent); err != nil { // a pipe, as in <(virsh dumpxml web1)
		return readDescription(f, source)
	}
	head := make([]byte, HeadSize)
	n, _ := f.ReadAt(head, 0) // the reader of images says why a file cannot be read
	switch kind := KindOf(head[:n]); {
	case format != "" && (kind == KindOther || !IsText(head[:n])):
		// A VM with a raw disk decides what the disk's first bytes look like.
	case kind == KindDomain, kind == KindProxmox:
		return readDescription(f, source)
	default:
		if m, err := FromFile(ctx, source); m != nil || err != nil {
			return m, err
		}
	}
	path, err := filepath.Abs(source)
	if err != nil {
		return nil, err
	}
	base := filepath.Base(path)
	return ForImage(strings.TrimSuffix(base, filepath.Ext(base)), path, format), nil
}

// readDescription reads a domain of libvirt or a VM of Proxmox VE. Both name their disks by whole
// paths.
func readDescription(r io.Reader, source string) (*Machine, error) {
	text, err := io.ReadAll(io.LimitReader(r, MaxDescription+1))
	kind := KindOf(text)
	switch {
	case err != nil:
		return nil, fmt.Errorf("import: read the domain: %w", err)
	case kind == KindVMX, kind == KindOVA:
		return nil, errors.New("import: a pipe can only bring a domain of libvirt or a VM of Proxmox VE: name the file itself (colod import FILE)")
	case len(text) > MaxDescription:
		return nil, fmt.Errorf("import: the domain has more than %d bytes; if this is a disk image or a backup, name its file", MaxDescription)
	case len(bytes.TrimSpace(text)) == 0:
		return nil, errors.New("import: there is no domain on standard input: is its name right in 'virsh dumpxml NAME | colod import -'?")
	case kind != KindProxmox:
		return FromDomain(text)
	}
	m, err := ReadProxmoxVM(text, source)
	if id := parseProxmoxID(source); err == nil && id != "" {
		m.Stopped = func(ctx context.Context) error { return rejectRunningProxmoxVM(ctx, id, source) }
	}
	return m, err
}

// parseProxmoxID returns the VM's number if source is named like 100.conf, and else "".
func parseProxmoxID(source string) string {
	id := strings.TrimSuffix(filepath.Base(source), ".conf")
	if _, err := strconv.ParseUint(id, 10, 32); err != nil {
		return ""
	}
	return id
}

// ReadProxmoxVM reads a VM of Proxmox VE with the storages of this host. source is the name of its
// file, or its number.
func ReadProxmoxVM(text []byte, source string) (*Machine, error) {
	storages, err := os.ReadFile(ProxmoxStorages)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("import: %w", err)
	}
	m, err := FromProxmox(text, storages, parseProxmoxID(source))
	if err != nil {
		return nil, fmt.Errorf("import: %w", err)
	}
	m.readFirewall(filepath.Dir(ProxmoxStorages), parseProxmoxID(source))
	m.Differs = append(m.Differs, "a hook keeps Proxmox VE from starting the VM while colod runs it: see 'No second start' in existing-vms.md")
	return m, nil
}

// rejectRunningProxmoxVM asks Proxmox VE whether a VM is stopped. qm knows only the VMs of its own
// host, and a VM of another host in the cluster may run on the same storage.
func rejectRunningProxmoxVM(ctx context.Context, id, source string) error {
	out, err := exec.CommandContext(ctx, "qm", "status", id).CombinedOutput()
	answer := strings.TrimSpace(string(out))
	path, _ := filepath.Abs(source) // it was opened
	ofCluster := strings.HasPrefix(path, filepath.Dir(ProxmoxStorages)+"/")
	switch {
	case errors.Is(err, exec.ErrNotFound), err != nil && !ofCluster: // a copy of the file, from elsewhere
		return nil
	case err != nil:
		return fmt.Errorf("qm status %s does not report whether the VM runs (%s): run the import on the host that has the VM", id, answer)
	case strings.Contains(answer, "status: stopped"):
		return nil
	case ofCluster:
		return fmt.Errorf("VM %s of Proxmox VE is not stopped (%s): shut that VM down first (qm shutdown %[1]s), and wait until it is off", id, answer)
	}
	return fmt.Errorf("VM %s of Proxmox VE is not stopped (%s): shut that VM down first (qm shutdown %[1]s). If %[3]s describes another VM, rename the file",
		id, answer, source)
}
