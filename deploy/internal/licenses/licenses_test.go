package licenses

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"colod/internal/test/must"
)

// TestEachLinkedModuleHasALicense covers every program in cmd, so a new dependency cannot slip in.
func TestEachLinkedModuleHasALicense(t *testing.T) {
	programs, err := filepath.Glob("../../../cmd/colod*")
	must.OK(t, err)
	modules, err := FindModules("amd64", programs...)
	must.OK(t, err)
	var notices strings.Builder
	must.OK(t, WriteNotices(&notices, modules))
	for _, want := range []string{
		"\nstd: ",
		"\ngithub.com/google/gopacket: LICENSE\n",
		"\ngo.etcd.io/etcd/server/v3: LICENSE\n",
		"\ngoogle.golang.org/grpc: NOTICE.txt\n",
		"\ngithub.com/klauspost/compress: s2/LICENSE\n",
		"Copyright (c) 2017 Olivier Poitrey", // zerolog's
	} {
		if !strings.Contains(notices.String(), want) {
			t.Errorf("the notices lack %q", want)
		}
	}
}

func TestFindModules(t *testing.T) {
	const (
		mit  = "Permission is hereby granted, free of\r\ncharge, to any person obtaining a copy of this"
		bsd2 = " * Redistributions in binary form must reproduce the above\n * copyright notice"
		bsd3 = bsd2 + "\nmay be used to endorse or promote products derived from\nthis software"
	)
	for name, c := range map[string]struct {
		files   map[string]string
		ids     []string
		refusal string
	}{
		"one licence":          {files: map[string]string{"LICENCE.md": mit}, ids: []string{"MIT"}},
		"two clauses":          {files: map[string]string{"COPYING": bsd2}, ids: []string{"BSD-2-Clause"}},
		"a copied package":     {files: map[string]string{"LICENSE": mit, "used/LICENSE": bsd3}, ids: []string{"BSD-3-Clause", "MIT"}},
		"a package not linked": {files: map[string]string{"LICENSE": mit, "unused/LICENSE": bsd3}, ids: []string{"MIT"}},
		"none":                 {refusal: "module other.example/lib has no licence file"},
		"only a notice":        {files: map[string]string{"NOTICE": mit}, refusal: "has no licence file"},
		"unknown":              {files: map[string]string{"LICENSE": "All rights reserved."}, refusal: "LICENSE is not a known licence"},
		"copyleft beside MIT":  {files: map[string]string{"LICENSE": mit + " GNU General\nPublic License"}, refusal: "not a known licence"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			files := map[string]string{
				"go.mod":           "module colod\ngo 1.26\nrequire other.example/lib v1.0.0\nreplace other.example/lib => ./lib\n",
				"main.go":          "package main\nimport _ \"other.example/lib/used\"\nfunc main() {}\n",
				"lib/go.mod":       "module other.example/lib\n",
				"lib/used/used.go": "package used\n",
			}
			for name, text := range c.files {
				files["lib/"+name] = text
			}
			for name, text := range files {
				file := filepath.Join(dir, name)
				must.OK(t, os.MkdirAll(filepath.Dir(file), 0o755))
				must.OK(t, os.WriteFile(file, []byte(text), 0o644))
			}
			modules, err := FindModules("amd64", dir)
			if c.refusal != "" {
				if err == nil || !strings.Contains(err.Error(), c.refusal) {
					t.Fatalf("got %v, want %q", err, c.refusal)
				}
				return
			}
			must.OK(t, err)
			if len(modules) != 2 || modules[1].Path != Standard || !slices.Equal(modules[0].IDs, c.ids) {
				t.Errorf("%d modules, the first with %v, want %v", len(modules), modules[0].IDs, c.ids)
			}
		})
	}
}
