package qmp

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"colod/internal/sys/qemutool"
	"colod/internal/sys/sandbox"
	"colod/internal/util/lazyre"
)

// This file derives QEMU's sandbox from its command line: the files, sockets and network that QEMU
// may reach. Package sandbox enforces the result. "Cell" in a name means that sandbox.

// [QEMUConfig.Reach] lists what the administrator allows QEMU besides. These are its values that
// are no paths.
const (
	ReachNetwork    = "network"
	ReachEverything = "everything" // no confinement at all
)

var deviceFiles = []string{"/dev/null", "/dev/zero", "/dev/full", "/dev/random", "/dev/urandom", "/dev/kvm", "/dev/vhost-net"}

// networkWords matches QEMU arguments that need the internet's protocols; paths are cut out before.
var networkWords = lazyre.New(`(?i)(^|[^a-z0-9])(tcp|udp|inet|rbd|ceph|iscsi|nbd|nfs|ssh|sftp|https?|ftps?|gluster|sheepdog|rdma|spice|telnet|tn3270|websocket|mcast|l2tpv3)($|[^a-z0-9])|://|(^|,)(host|hostfwd|guestfwd|connect|listen)=|^(socket|udp),.*port=`)

// spawnWords matches arguments with which QEMU starts other programs.
var spawnWords = lazyre.New(`(^|,)(script|downscript|helper|smb|guestfwd)=(?:[^n]|n[^o])|exec:`)

// cellSpec returns what the QEMU with this command line may reach; false means that it is not
// confined.
func (c *QEMUConfig) cellSpec(line []string) (sandbox.Spec, bool) {
	if slices.Contains(c.Reach, ReachEverything) {
		return sandbox.Spec{}, false
	}
	s := qemutool.MakeSpec(line[0], c.holdsPrivate)
	s.Write, s.Sockets = slices.Concat(deviceFiles, c.Later), []string{c.RunDir}
	for _, name := range []string{FileConsole, FileConsoleIn} {
		s.Write = append(s.Write, filepath.Join(c.RunDir, name))
	}
	for _, e := range c.Env {
		_, value, _ := strings.Cut(e, "=")
		for _, p := range strings.FieldsFunc(value, func(r rune) bool { return r == ':' || r == ' ' || r == ',' }) {
			if filepath.IsAbs(p) {
				s.Read = append(s.Read, p)
			}
		}
		s.Network = s.Network || networkWords().MatchString(value)
	}
	if c.Allocator != "" {
		s.Read = append(s.Read, c.Allocator)
	}
	for _, r := range c.Reach {
		switch st, err := os.Stat(r); {
		case r == ReachNetwork:
			s.Network = true
		case err == nil && st.IsDir():
			s.Fill = append(s.Fill, r)
		default:
			s.Write = append(s.Write, r)
		}
	}
	option := ""
	for _, a := range line[1:] {
		switch {
		case strings.HasPrefix(a, "-"):
			option = "-" + strings.TrimLeft(a, "-")
			s.Network = s.Network || option == "-s"
			if option == "-snapshot" {
				s.Fill = append(s.Fill, "/var/tmp", os.TempDir())
			}
			continue
		case option == "-append" || option == "-name":
		default:
			c.reachOf(&s, option, a)
		}
		option = ""
	}
	return s, true
}

// imageOptions are the options whose files QEMU opens as disk images. Other files have no header:
// a guest writes the first bytes of its console log and of its UEFI variables.
var imageOptions = []string{"", "-blockdev", "-drive", "-cdrom", "-hda", "-hdb", "-hdc", "-hdd", "-fda", "-fdb"}

// reachOf adds to s the access that one argument of QEMU's needs.
func (c *QEMUConfig) reachOf(s *sandbox.Spec, option, arg string) {
	paths, rest := pathsIn(arg)
	read := slices.Contains([]string{"-kernel", "-initrd", "-bios", "-L", "-dtb", "-fw_cfg", "-smbios", "-acpitable", "-cdrom"}, option)
	for _, p := range paths {
		c.reachPath(s, p, read || p.read)
		if !p.raw && slices.Contains(imageOptions, option) && !slices.Contains(c.Later, filepath.Dir(p.path)) {
			allowed, _ := c.Backing.Allowed(p.path, c.Private) // QEMU reports the file that it cannot open
			s.Read = append(s.Read, allowed...)
		}
	}
	// io_uring bypasses the filter of system calls, so QEMU gets it only if its arguments ask.
	s.IOUring = s.IOUring || strings.Contains(rest, "io_uring")
	inet := networkWords().MatchString(rest)
	switch option {
	case "-gdb", "-spice":
		inet = inet || len(paths) == 0
	case "-vnc":
		inet = inet || len(paths) == 0 && rest != "none"
	}
	s.Network = s.Network || inet
	if slices.Contains([]string{"-netdev", "-nic", "-net"}, option) && strings.Contains(rest, "tap") && !strings.Contains(rest, "fd=") {
		s.Write = append(s.Write, "/dev/net/tun")
	}
	for word, need := range map[string][]string{
		"rbd": {"/etc/ceph"}, "ceph": {"/etc/ceph"}, "iscsi": {"/etc/iscsi"}, "sasl": {"/etc/sasl2"}, "memory-backend-shm": {"/dev/shm"},
		"pty": {"/dev/ptmx", "/dev/pts"}, "snapshot=on": {"/var/tmp", os.TempDir()}, "fat:": {"/var/tmp", os.TempDir()}, "alsa": {"/dev/snd"},
	} {
		if strings.Contains(rest, word) {
			s.Fill = append(s.Fill, need...)
		}
	}
}

func (c *QEMUConfig) reachPath(s *sandbox.Spec, p namedPath, read bool) {
	st, err := os.Stat(p.path)
	parent := filepath.Dir(p.path)
	if own := within(p.path, c.RunDir); own && (err != nil || p.path == c.RunDir || filepath.Base(p.path) == FileRegistry) {
		return // QEMU's sockets are made there, and no files
	}
	switch {
	case err == nil && st.IsDir() && read:
		s.Read = append(s.Read, p.path)
	case err == nil && st.IsDir():
		s.Fill = append(s.Fill, p.path)
	case err == nil && read:
		s.Read = append(s.Read, p.path)
	case p.socket:
		if !c.holdsPrivate(parent) { // a socket that QEMU listens on replaces one that is left there
			s.Sockets = append(s.Sockets, parent)
			break
		}
		if err == nil && st.Mode().Type() == fs.ModeSocket && abandoned(p.path) {
			_ = os.Remove(p.path) // QEMU may not remove it, and reports a socket that is left
		}
		s.Bind = append(s.Bind, parent)
	case err == nil:
		s.Write = append(s.Write, p.path)
	case !read:
		// QEMU would create the file, so colod does that. The right to create files in a directory
		// would let QEMU write all other files there.
		if f, err := os.OpenFile(p.path, os.O_CREATE|os.O_WRONLY|os.O_EXCL, 0o600); err == nil {
			f.Close()
			s.Write = append(s.Write, p.path)
		}
	}
}

// abandoned reports whether nobody listens on a socket.
func abandoned(path string) bool {
	c, err := net.Dial("unix", path)
	if err == nil {
		c.Close()
	}
	return errors.Is(err, unix.ECONNREFUSED)
}

type namedPath struct {
	path         string
	read, socket bool
	raw          bool // an image without a header
}

// pathsIn finds the absolute paths in an argument of QEMU's, and returns what else is in it.
func pathsIn(arg string) (paths []namedPath, rest string) {
	arg = strings.TrimPrefix(arg, "json:")
	if strings.HasPrefix(arg, "{") {
		var v any
		if json.Unmarshal([]byte(arg), &v) == nil {
			var words []string
			inJSON(v, false, false, func(word string, read, raw bool) {
				if p, ok := pathIn(word); ok {
					paths = append(paths, namedPath{path: p, read: read, raw: raw})
				} else {
					words = append(words, word)
				}
			})
			return paths, strings.Join(words, ",")
		}
	}
	const comma = "\x00" // a doubled comma is a literal comma in a value
	parts := strings.Split(strings.ReplaceAll(arg, ",,", comma), ",")
	has := func(words ...string) bool {
		return slices.ContainsFunc(parts, func(p string) bool { return slices.Contains(words, p) })
	}
	read := has("readonly", "readonly=on", "read-only=on", "media=cdrom")
	raw := has("format=raw", "driver=raw")
	var words []string
	for _, part := range parts {
		part = strings.ReplaceAll(part, comma, ",")
		key, value, ok := strings.Cut(part, "=")
		if !ok || strings.Contains(key, "/") {
			key, value = "", part
		}
		if strings.HasPrefix(value, "json:") {
			below, more := pathsIn(value)
			paths, words = append(paths, below...), append(words, more)
			continue
		}
		p, ok := pathIn(value)
		if !ok {
			words = append(words, part)
			continue
		}
		socket := strings.HasPrefix(value, "unix:") || parts[0] == "socket" && key == "path"
		paths = append(paths, namedPath{p, read, socket, raw})
		words = append(words, strings.TrimSuffix(strings.TrimSuffix(part, p), "//"))
	}
	return paths, strings.Join(words, ",")
}

// pathIn is the path in one value, such as file:/srv/x or fat:rw:/srv/x. An address such as
// nbd://host/x has none.
func pathIn(value string) (string, bool) {
	at := strings.Index(value, "/")
	if at < 0 || at > 0 && value[at-1] != ':' || strings.ContainsAny(value, "\n\x00") {
		return "", false
	}
	scheme, path := value[:at], value[at:]
	if strings.HasPrefix(path, "//") {
		if scheme != "file:" && scheme != "" {
			return "", false
		}
		path = path[1:]
	}
	if _, err := os.Stat(path); err != nil && scheme != "" {
		path, _, _ = strings.Cut(path, ":") // nbd:unix:/srv/sock:exportname=x
	}
	return filepath.Clean(path), true
}

func inJSON(v any, read, raw bool, word func(word string, read, raw bool)) {
	switch v := v.(type) {
	case map[string]any:
		read = read || v["read-only"] == true || v["readonly"] == true
		raw = v["driver"] == "raw" || raw && v["driver"] != "qcow2"
		for _, below := range v {
			inJSON(below, read, raw, word)
		}
	case []any:
		for _, below := range v {
			inJSON(below, read, raw, word)
		}
	case string:
		word(v, read, raw)
	}
}

// holdsPrivate reports whether the files of c.Private are in a directory, or the directory is among
// them.
func (c *QEMUConfig) holdsPrivate(dir string) bool {
	return slices.ContainsFunc(c.Private, func(p string) bool { return within(p, dir) || within(dir, p) })
}

func within(path, dir string) bool {
	return path == dir || dir == "/" || strings.HasPrefix(path, dir+"/")
}

// sandboxArgs have QEMU give up system calls by itself once it runs, foremost those that start
// programs. A -sandbox argument of the user's takes precedence.
func (c *QEMUConfig) sandboxArgs(bin string, line []string) []string {
	if slices.Contains(c.Reach, ReachEverything) || slices.Contains(line, "-sandbox") || slices.Contains(line, "--sandbox") ||
		!sandbox.MayFilter() || !knowsSandbox(bin) {
		return nil
	}
	a := "on,obsolete=deny,elevateprivileges=deny,resourcecontrol=deny"
	if !slices.ContainsFunc(line, spawnWords().MatchString) {
		a += ",spawn=deny"
	}
	return []string{"-sandbox", a}
}

// knowsSandbox asks QEMU whether it was built with seccomp.
func knowsSandbox(bin string) bool {
	return ask(bin, "sandbox", func(ctx context.Context) (bool, error) {
		err := exec.CommandContext(ctx, bin, "-sandbox", "on", "-version").Run()
		if err != nil && ctx.Err() == nil {
			return false, nil //nolint:nilerr // it refuses the option
		}
		return err == nil, err
	})
}

// Confined says whether the VM's QEMU reaches only what the VM needs: "yes", "partly" or "no", and
// why not wholly.
func (v *QEMU) Confined() (how, why string) {
	st := v.Cell()
	switch {
	case st.Whole():
		return "yes", ""
	case !st.Files && !st.Calls && v.reg.Accel == "":
		return "no", "another program started it"
	case !st.Files && !st.Calls && v.reg.Key == "":
		return "no", "it was started without confinement; the next start of the VM or a switchover confines it"
	case !st.Files && !st.Calls:
		return "no", "vm.reach allows it everything, or this host sets another limit for message queues (LimitMSGQUEUE)"
	case !st.Files:
		return "partly", "it can open all files of colod's user, because Landlock is missing in this host's kernel or forbidden to the service"
	case !st.Signals:
		return "partly", "it can end other processes of colod's user, because vm.qemu is a script and this host's kernel is older than 6.12"
	}
	return "partly", "this colod filters no system calls on this processor"
}

// Cell returns the state of QEMU's sandbox. An adopted QEMU, or one that another program started,
// may have no sandbox.
func (v *QEMU) Cell() sandbox.State {
	st, _, err := sandbox.Of(v.proc.pid)
	if err != nil {
		return sandbox.State{} // it has ended
	}
	return st
}
