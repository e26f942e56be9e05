package image

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// This file downloads Debian packages with their dependencies, and reads their files.

// errNotOffered is the error for a package that apt's lists lack.
var errNotOffered = errors.New("apt offers no package")

func notOffered(what string, packages []string) error {
	return fmt.Errorf("%w with %s (%s): add the distribution's main archive to apt's sources, on Ubuntu also universe, and run apt-get update",
		errNotOffered, what, strings.Join(packages, ", "))
}

// run starts a program and returns its output; its error carries what the
// program said.
func run(ctx context.Context, dir, name string, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "LC_ALL=C", "DEBIAN_FRONTEND=noninteractive")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		said := strings.TrimSpace(stderr.String())
		if said == "" {
			return out, fmt.Errorf("run %s %s: %w", name, strings.Join(args, " "), err)
		}
		return out, fmt.Errorf("run %s %s: %w: %s", name, strings.Join(args, " "), err, lastLine(said))
	}
	return out, nil
}

func lastLine(s string) string {
	s = strings.TrimSpace(s)
	return s[strings.LastIndexByte(s, '\n')+1:]
}

// control is what we need of one package's record.
type control struct {
	Package string
	Depends []string // first alternative of each dependency
	Offered bool     // a source has its file; a package that is only installed has a record too
}

// show reads from apt's lists the records of those packages that it can download, of the candidate
// version each.
func show(ctx context.Context, names []string) ([]control, error) {
	if _, err := exec.LookPath("apt-cache"); err != nil {
		return nil, errors.New("apt-cache not found: the lab's VM is made of .deb packages, so this needs Debian 12 or 13, or another system with apt")
	}
	out, err := run(ctx, "", "apt-cache", append([]string{"show", "--no-all-versions"}, names...)...)
	if err != nil && !strings.HasSuffix(err.Error(), "E: No packages found") {
		return nil, err
	}
	// apt takes a name that it does not know for a pattern.
	return slices.DeleteFunc(parseControl(string(out)), func(c control) bool { return !c.Offered || !slices.Contains(names, c.Package) }), nil
}

// offeredPackages returns those of names that apt can download, in their order.
func offeredPackages(ctx context.Context, names []string) ([]string, error) {
	records, err := show(ctx, names)
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return !slices.ContainsFunc(records, func(c control) bool { return c.Package == name })
	}), err
}

func parseControl(text string) []control {
	var all []control
	for para := range strings.SplitSeq(text, "\n\n") {
		var c control
		for line := range strings.SplitSeq(para, "\n") {
			key, value, ok := strings.Cut(line, ":")
			if !ok || strings.HasPrefix(line, " ") {
				continue
			}
			switch key {
			case "Package":
				c.Package = strings.TrimSpace(value)
			case "Filename":
				c.Offered = true
			case "Depends", "Pre-Depends":
				for dep := range strings.SplitSeq(value, ",") {
					dep, _, _ = strings.Cut(dep, "|")
					dep, _, _ = strings.Cut(strings.TrimSpace(dep), " ")
					dep, _, _ = strings.Cut(dep, ":")
					if dep != "" {
						c.Depends = append(c.Depends, dep)
					}
				}
			}
		}
		if c.Package != "" {
			all = append(all, c)
		}
	}
	return all
}

// isLibrary tells the dependencies worth unpacking: shared libraries. What only
// configures an installed system (debconf, adduser, init scripts) is left out.
func isLibrary(name string) bool {
	return strings.HasPrefix(name, "lib") || name == "zlib1g"
}

// closure returns the packages of names and of all that they need and follow wants. A virtual
// package has no file and is left out: whoever reads the files reports what is missing in them.
func closure(ctx context.Context, names []string, follow func(name string) bool) ([]string, error) {
	var all []string
	seen := map[string]bool{}
	for next := names; len(next) > 0; {
		records, err := show(ctx, next)
		if err != nil {
			return nil, err
		}
		for _, n := range next {
			seen[n] = true
		}
		next = nil
		for _, r := range records {
			all = append(all, r.Package)
			for _, d := range r.Depends {
				if follow(d) && !seen[d] && !slices.Contains(next, d) {
					next = append(next, d)
				}
			}
		}
	}
	for _, name := range names {
		if !slices.Contains(all, name) {
			return nil, notOffered(name, []string{name})
		}
	}
	slices.Sort(all)
	return slices.Compact(all), nil
}

// readPackages downloads packages into dir, without installing them, and returns those of their
// files that keep wants, by the paths of [mergeUsr].
func readPackages(ctx context.Context, dir string, names []string, keep func(name string) bool) (map[string]file, error) {
	debs, err := fetch(ctx, dir, names)
	if err != nil {
		return nil, err
	}
	tree := map[string]file{}
	for _, deb := range debs {
		if err := unpack(ctx, deb, tree, keep); err != nil {
			return nil, err
		}
	}
	return tree, nil
}

// fetch downloads packages into dir, which it empties first, and returns the files.
func fetch(ctx context.Context, dir string, names []string) ([]string, error) {
	if err := os.RemoveAll(dir); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	// Root's apt drops to its own user for downloads, which cannot write here.
	args := append([]string{"download", "-q", "-o", "APT::Sandbox::User=root"}, names...)
	if _, err := run(ctx, dir, "apt-get", args...); err != nil {
		return nil, fmt.Errorf("download the packages of the lab's VM: %w (run 'apt-get update' if apt's lists are old)", err)
	}
	return filepath.Glob(filepath.Join(dir, "*.deb"))
}

// file is one file or symbolic link of a package.
type file struct {
	data []byte
	mode int64
	link string // symbolic link's target, else empty
}

// unpack reads those files of a package that keep wants, by absolute path,
// straight from the archive: nothing is written to disk.
func unpack(ctx context.Context, deb string, into map[string]file, keep func(name string) bool) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	cmd := exec.CommandContext(ctx, "dpkg-deb", "--fsys-tarfile", deb)
	pipe, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("unpack %s: %w", filepath.Base(deb), err)
	}
	r := tar.NewReader(pipe)
	for {
		h, err := r.Next()
		if err == io.EOF {
			break
		}
		if err != nil {
			cancel()
			cmd.Wait()
			return fmt.Errorf("unpack %s: %w", filepath.Base(deb), err)
		}
		name := mergeUsr("/" + clean(h.Name))
		if !keep(name) {
			continue
		}
		switch h.Typeflag {
		case tar.TypeReg:
			data, err := io.ReadAll(r)
			if err != nil {
				cancel()
				cmd.Wait()
				return fmt.Errorf("unpack %s: %s: %w", filepath.Base(deb), name, err)
			}
			into[name] = file{data: data, mode: h.Mode & 0o777}
		case tar.TypeSymlink:
			target := h.Linkname
			if !path.IsAbs(target) {
				target = path.Join(path.Dir("/"+clean(h.Name)), target)
			}
			if mergeUsr(target) != name { // not the link from /usr/bin/x to /bin/x
				into[name] = file{link: target}
			}
		case tar.TypeLink:
			into[name] = into[mergeUsr("/"+clean(h.Linkname))]
		}
	}
	io.Copy(io.Discard, pipe)
	if err := cmd.Wait(); err != nil {
		return fmt.Errorf("unpack %s: dpkg-deb: %w", filepath.Base(deb), err)
	}
	return nil
}

// decompress returns the content of a file that has the extension ext, such as ".xz". Not every
// system has the programs xz and zstd, but dpkg-deb decompresses whatever its distribution uses.
// So the data is given to it as the files of a package (deb(5)), which it does not look into.
func decompress(ctx context.Context, data []byte, ext string) ([]byte, error) {
	if ext == "" {
		return data, nil
	}
	deb := bytes.NewBufferString("!<arch>\n")
	for _, member := range []struct {
		name string
		data []byte
	}{{"debian-binary", []byte("2.0\n")}, {"control.tar", nil}, {"data.tar" + ext, data}} {
		fmt.Fprintf(deb, "%-16s%-12d%-6d%-6d%-8o%-10d`\n%s", member.name, 0, 0, 0, 0o644, len(member.data), member.data)
		if len(member.data)%2 != 0 {
			deb.WriteByte('\n')
		}
	}
	cmd := exec.CommandContext(ctx, "dpkg-deb", "--fsys-tarfile", "-")
	var stderr bytes.Buffer
	cmd.Stdin, cmd.Stderr = deb, &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%w: %s", err, strings.Join(strings.Fields(stderr.String()), " "))
	}
	return out, nil
}
