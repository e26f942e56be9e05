package vmimport

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"colod/internal/util/lazyre"
)

// namedFiles returns the files that the headers of a chain of images name, with links followed.
//
// Whoever may write an image can write a header into it: a VM with a raw disk, or the stranger who
// made an appliance. Such a header could bring any file of the host to the VM's disk. So doubt is
// an error unless a person has named the format, or the files are images beside one whose name says
// that it has a header.
func namedFiles(path, format string, chain []imageInfo) (all []string, doubt error) {
	confirmed := format != ""
	for i := range chain {
		info := &chain[i]
		for _, file := range info.named() {
			all = append(all, resolved(file))
			switch {
			case confirmed || doubt != nil || info.mayName(file):
			case format == "":
				doubt = &doubtError{path, chain[0].Format, resolved(file)}
			default:
				doubt = fmt.Errorf("backing file %s names another file, whose content would get to the VM's disk: %s; if that is right, write the format of the backing file into %s "+
					"(qemu-img rebase -u -F %s -b %[1]s %[3]s)", info.Path, file, chain[i-1].Path, info.Format)
			}
		}
		confirmed = confirmed && info.BackingFormat != ""
	}
	return all, doubt
}

// doubtError is an image whose format nobody has named, and that names a file elsewhere.
type doubtError struct{ image, format, file string }

func (e *doubtError) Error() string {
	return fmt.Sprintf("image %s names another file, whose content would get to the VM's disk: %s; if that is right, name the format of the image "+
		"(--format %s; in a domain <driver name='qemu' type='%[3]s'/>). For a raw disk, whose VM may have written this header, use --format raw",
		e.image, e.file, e.format)
}

// named are the data file, the backing file and the extents of one image.
func (info *imageInfo) named() []string {
	files := []string{info.Specific.Data.DataFile, info.Backing}
	for _, e := range info.Specific.Data.Extents {
		files = append(files, e.Path)
	}
	return slices.Compact(slices.DeleteFunc(files, func(f string) bool { return f == "" || f == info.Path }))
}

// flatExtent is the end of the name of a VMDK's raw part, which has no header.
var flatExtent = lazyre.New(`(?i)-(flat|f\d{3})\.vmdk$`)

// imageEndings are those of files that an overlay may be based on without a confirmation.
var imageEndings = []string{"qcow2", "qcow", "qed", "img", "raw", "vmdk", "vdi", "vhd", "vhdx"}

// mayName reports whether the image's name ends with its format, and file is an image in its
// directory.
func (info *imageInfo) mayName(file string) bool {
	if ending(info.Path) != info.Format || flatExtent().MatchString(info.Path) {
		return false
	}
	if file == info.Specific.Data.DataFile && !filepath.IsAbs(file) {
		return false // QEMU looks for it in its working directory
	}
	file = resolved(file)
	st, err := os.Stat(file)
	if err != nil || !st.Mode().IsRegular() || filepath.Dir(file) != resolved(filepath.Dir(info.Path)) {
		return false
	}
	return ending(file) == info.Format || info.Format != "vmdk" && slices.Contains(imageEndings, ending(file))
}

// ending is the extension of a file's name in small letters, without the dot.
func ending(path string) string { return strings.ToLower(strings.TrimPrefix(filepath.Ext(path), ".")) }

// resolved is where a path leads, or the path itself if that is no file.
func resolved(path string) string {
	if real, err := filepath.EvalSymlinks(path); err == nil {
		return real
	}
	return path
}
