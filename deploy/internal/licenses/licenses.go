// Package licenses finds the licences and notices of the modules that a program links.
package licenses

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// Standard is the path under which Go's standard library and runtime are listed.
const Standard = "std"

// Module is somebody else's code in one of our programs.
type Module struct {
	Path    string
	Version string            // empty for Standard
	IDs     []string          // the SPDX names of its licences, sorted; never empty
	Files   map[string]string // the texts that have to accompany it, by their path in the module
}

// listedPackage is the part of the output of go list that is used here.
type listedPackage struct {
	ImportPath string
	Dir        string
	Root       string
	Standard   bool
	Module     *listedModule
}

type listedModule struct {
	Path, Version, Dir string
	Replace            *listedModule
}

const (
	// ownModule is colod's. The path of colod-witness is below it.
	ownModule = "colod"
	// boringStubs has the licence of BoringSSL in its directory, which is only linked with cgo.
	boringStubs = "crypto/internal/boring"
)

// FindModules returns the foreign modules of the programs in dirs, built for Linux on arch, sorted
// by path. A module without a licence that we know is an error.
func FindModules(arch string, dirs ...string) ([]Module, error) {
	found := map[string]*Module{}
	for _, dir := range dirs {
		packages, err := listPackages(arch, dir)
		if err != nil {
			return nil, err
		}
		for _, p := range packages {
			origin := listedModule{Path: Standard, Dir: p.Root}
			if !p.Standard {
				origin = *p.Module
			}
			if strings.HasPrefix(origin.Path+"/", ownModule+"/") || strings.HasPrefix(p.ImportPath, boringStubs) {
				continue
			}
			if r := origin.Replace; r != nil && r.Version != "" {
				origin = *r
			}
			key := origin.Path + " " + origin.Version
			if found[key] == nil {
				found[key] = &Module{Path: origin.Path, Version: origin.Version, Files: map[string]string{}}
			}
			if err := found[key].readNotices(origin.Dir, p.Dir); err != nil {
				return nil, err
			}
		}
	}
	var modules []Module
	var errs []error
	for _, key := range slices.Sorted(maps.Keys(found)) {
		errs = append(errs, found[key].nameLicenses())
		modules = append(modules, *found[key])
	}
	return modules, errors.Join(errs...)
}

func listPackages(arch, dir string) ([]listedPackage, error) {
	var stderr bytes.Buffer
	list := exec.Command("go", "-C", dir, "list", "-deps", "-buildvcs=false", "-json=ImportPath,Dir,Root,Standard,Module", ".")
	list.Env, list.Stderr = append(os.Environ(), "GOOS=linux", "GOARCH="+arch, "CGO_ENABLED=0"), &stderr
	out, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("list the packages of %s: %w: %s", dir, err, bytes.TrimSpace(stderr.Bytes()))
	}
	var packages []listedPackage
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		var p listedPackage
		if err := decoder.Decode(&p); err != nil {
			return nil, fmt.Errorf("list the packages of %s: %w", dir, err)
		}
		packages = append(packages, p)
	}
	return packages, nil
}

var (
	licenseFile = regexp.MustCompile(`(?i)^(licen[cs]e|copying)([.-]|$)`)
	noticeFile  = regexp.MustCompile(`(?i)^(notice|patents|authors|copyright)(\.(txt|md))?$`)
)

// readNotices reads the files from dir up to root, because a module can hold packages that were
// copied from elsewhere, with a licence of their own.
func (m *Module) readNotices(root, dir string) error {
	for ; strings.HasPrefix(dir+"/", root+"/"); dir = filepath.Dir(dir) {
		entries, err := os.ReadDir(dir)
		if err != nil {
			return err
		}
		for _, e := range entries {
			if e.IsDir() || strings.HasSuffix(e.Name(), ".go") || !licenseFile.MatchString(e.Name()) && !noticeFile.MatchString(e.Name()) {
				continue
			}
			file := filepath.Join(dir, e.Name())
			text, err := os.ReadFile(file)
			if err != nil {
				return err
			}
			m.Files[strings.TrimPrefix(file, root+"/")] = string(text)
		}
	}
	return nil
}

func (m *Module) nameLicenses() error {
	for _, name := range slices.Sorted(maps.Keys(m.Files)) {
		if !licenseFile.MatchString(filepath.Base(name)) {
			continue
		}
		ids := identifyLicenses(m.Files[name])
		if len(ids) == 0 {
			return fmt.Errorf("module %s: %s is not a known licence; read it, and if colod may be passed on with it, add it to deploy/internal/licenses/known.go", m.Path, name)
		}
		m.IDs = append(m.IDs, ids...)
	}
	if len(m.IDs) == 0 {
		return fmt.Errorf("module %s has no licence file, so a program with it may not be passed on", m.Path)
	}
	slices.Sort(m.IDs)
	m.IDs = slices.Compact(m.IDs)
	return nil
}

// WriteNotices writes a list of the modules, and then all their texts.
func WriteNotices(out io.Writer, modules []Module) error {
	var b strings.Builder
	b.WriteString("colod is licensed under the Apache License, Version 2.0. Its programs contain\nthese Go modules (std is Go itself). Their licences and notices follow.\n\n")
	for _, m := range modules {
		fmt.Fprintf(&b, "  %s (%s)\n", strings.TrimSpace(m.Path+" "+m.Version), strings.Join(m.IDs, ", "))
	}
	rule := strings.Repeat("=", 80)
	for _, m := range modules {
		for _, name := range slices.Sorted(maps.Keys(m.Files)) {
			fmt.Fprintf(&b, "\n%s\n%s: %s\n%s\n\n%s\n", rule, m.Path, name, rule, strings.TrimRight(m.Files[name], "\r\n"))
		}
	}
	_, err := io.WriteString(out, b.String())
	return err
}
