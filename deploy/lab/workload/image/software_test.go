package image

import (
	"debug/elf"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"colod/deploy/lab/workload/guest"
	"colod/internal/test/must"
)

func TestPack(t *testing.T) {
	program := make([]byte, 64) // an ELF header alone: a program that needs no library
	copy(program, elf.ELFMAG+"\x02\x01\x01")
	program[16], program[18], program[20], program[52], program[54], program[58] = byte(elf.ET_EXEC), byte(elf.EM_X86_64), 1, 64, 56, 64
	tree := map[string]file{
		"/usr/bin/gcc": {link: "gcc-12"}, "/usr/bin/gcc-12": {data: program}, "/usr/bin/gdb": {data: program},
		"/usr/include/a.h": {data: []byte("a")}, "/usr/share/man/gcc.1": {data: []byte("m")},
	}
	s := software{packages: []string{"gcc"}, without: []string{"libasan"}, programs: []string{"/usr/bin/g?c"}, files: `^/usr/include/`}
	b, err := s.pack(tree)
	must.OK(t, err)
	names, data := readCPIO(t, b)
	if want := []string{"usr 40755", "usr/bin 40755", "usr/bin/gcc 100755", "usr/include 40755", "usr/include/a.h 100644"}; !slices.Equal(names, want) {
		t.Errorf("entries %q, want %q", names, want)
	}
	if data["usr/bin/gcc"] != string(program) || data["usr/include/a.h"] != "a" {
		t.Errorf("content %q", data)
	}
	s.programs = append(s.programs, "/usr/bin/as")
	if _, err := s.pack(tree); err == nil || !strings.Contains(err.Error(), "/usr/bin/as is in none") {
		t.Errorf("missing program: %v", err)
	}
	for name, want := range map[string]bool{"gcc-12": true, "libisl23": true, "libasan8": false, "make": false} {
		if s.follows(name) != want {
			t.Errorf("follows %s: %v", name, !want)
		}
	}
}

func TestExtend(t *testing.T) {
	for _, w := range guest.Works {
		if w.Software == "" {
			continue
		}
		b := Builder{Dir: t.TempDir()}
		cached, initrd, out := filepath.Join(b.Dir, "software-"+softwareFormat+"-"+distribution(), w.Software+".cpio"), filepath.Join(b.Dir, "initrd"), filepath.Join(b.Dir, "out")
		must.OK(t, os.Mkdir(filepath.Dir(cached), 0o755))
		for name, text := range map[string]string{cached: "more", initrd: "guest "} {
			must.OK(t, os.WriteFile(name, []byte(text), 0o644))
		}
		if err := b.Extend(t.Context(), initrd, w.Software, out); err != nil {
			t.Fatalf("%s: %v", w.Name, err)
		}
		if got, err := os.ReadFile(out); err != nil || string(got) != "guest more" {
			t.Errorf("%s: %q, %v", w.Name, got, err)
		}
		if err := b.Extend(t.Context(), initrd, "nothing", out); err == nil {
			t.Error("unknown software was added")
		}
	}
}
