package vmimport

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"colod/internal/sys/sandbox"
)

// This file has the work of qemu-img for incremental backups (package backup). A layer is a qcow2
// image with only what differs from its backing file, the base. Input and Output stand for open
// files in the arguments of qemu-img (part.go and qemuimg.go).

// Check looks for damage in the structure of the image and of its backing files, of each by itself.
func (i *Image) Check(ctx context.Context) error {
	for _, part := range i.chain {
		if part.Format != "qcow2" {
			continue
		}
		name, _ := json.Marshal(map[string]any{"driver": "qcow2", "file": map[string]any{"driver": "file", "filename": part.Path}, "backing": nil})
		if _, err := run(ctx, nil, sandbox.Spec{Read: []string{part.Path}}, "check", "-q", "json:"+string(name)); err != nil {
			first, _, _ := strings.Cut(err.Error(), "; ") // there may be one for each block
			return fmt.Errorf("%s is damaged: %s", part.Path, first)
		}
	}
	return nil
}

// Files are all that the content of the image comes from.
func (i *Image) Files() []string { return i.files }

// Layer writes to f an image of this size on base. It makes an empty layer, to which fill adds what
// differs from base. The name of base in the image is a whole path, see NameBase.
func Layer(ctx context.Context, f *os.File, size int64, base *Image, compress bool, fill func(layer *os.File) error) error {
	if !compress {
		return layer(ctx, f, size, base, fill)
	}
	plain, err := unnamed(filepath.Dir(f.Name()))
	if err != nil {
		return err
	}
	defer plain.Close()
	if err := layer(ctx, plain, size, base, fill); err != nil {
		return err
	}
	return workOn(ctx, f, plain, sandbox.Spec{Read: append([]string{Input}, base.files...)}, nil,
		"convert", "-c", "-f", "qcow2", "-O", "qcow2", "-B", base.Path, "-F", base.Format, Input, Output)
}

func layer(ctx context.Context, f *os.File, size int64, base *Image, fill func(*os.File) error) error {
	err := WorkOn(ctx, f, nil, nil, "create", "-q", "-u", "-f", "qcow2", "-b", base.Path, "-F", base.Format, Output, strconv.FormatInt(size, 10))
	if err != nil {
		return err
	}
	return fill(f)
}

// NameBase writes into the layer f, which is to have the name path, how base is found from there:
// also when both are moved together.
func NameBase(ctx context.Context, f *os.File, path string, base *Image) error {
	dir, err := filepath.EvalSymlinks(filepath.Dir(path))
	if err != nil {
		return err
	}
	name, err := filepath.Rel(dir, base.Path)
	if err != nil {
		return err
	}
	if strings.Contains(name, ":") { // else what is before it would be a protocol
		name = "./" + name
	}
	return WorkOn(ctx, f, nil, nil, "rebase", "-u", "-f", "qcow2", "-b", name, "-F", base.Format, Output)
}
