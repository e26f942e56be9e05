package image

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// software is what only some VMs have: programs of further Debian packages, in an archive that
// follows the initial file system.
type software struct {
	packages []string // with their versioned packages ("gcc-12" for "gcc") and their libraries
	without  []string // beginnings of the names of dependencies that are left out
	programs []string // patterns of paths
	files    string   // regular expression of the paths of all other files
}

// softwareFormat changes whenever an archive's content is put together differently.
const softwareFormat = "1"

// additions are all software, by the name that [Builder.Extend] takes.
var additions = map[string]software{
	"postgresql": {
		packages: []string{"postgresql"},
		without:  []string{"libllvm"}, // compiles large queries
		programs: []string{
			"/usr/lib/postgresql/*/bin/postgres", "/usr/lib/postgresql/*/bin/initdb", "/usr/lib/postgresql/*/bin/pg_ctl", "/usr/lib/postgresql/*/bin/pgbench",
		},
		files: `^/usr/lib/postgresql/[0-9]+/lib/(dict_snowball|plpgsql)\.so$|` +
			`^/usr/share/postgresql/[0-9]+/([^/]+|extension/plpgsql[^/]*|(timezonesets|tsearch_data)/.+)$`,
	},
	"router": {
		packages: []string{"nftables", "dnsmasq-base"},
		programs: []string{"/usr/sbin/nft", "/usr/sbin/dnsmasq"},
		files:    `^$`,
	},
	"gcc": {
		packages: []string{"gcc", "cpp", "binutils", "libc6-dev", "linux-libc-dev", "libstb-dev"},
		without:  []string{"libasan", "libhwasan", "liblsan", "libtsan", "libubsan", "libitm", "libgomp", "libquadmath", "libstb0"},
		programs: []string{"/usr/bin/gcc", "/usr/bin/as", "/usr/lib*/gcc/*/*/cc1"},
		files: `^/usr/include/([^/]+|stb/[^/]+|asm-generic/.+|linux/(errno|limits)\.h)$|^/usr/include/x86_64-linux-gnu/(asm|bits|gnu|sys)/.+\.h$|` +
			`^/usr/lib/gcc/[^/]+/[0-9]+/include/(std[^/]+|limits|syslimits|float)\.h$`,
	},
}

// Extend writes to the file out the initial file system initrd with more software in it. The
// software is downloaded once.
func (b Builder) Extend(ctx context.Context, initrd, name, out string) error {
	archive, err := b.software(ctx, name)
	if err != nil {
		return fmt.Errorf("add %s to the VM's image: %w", name, err)
	}
	to, err := os.Create(out)
	if err != nil {
		return err
	}
	for _, part := range []string{initrd, archive} {
		from, oerr := os.Open(part)
		if oerr != nil {
			err = oerr
			break
		}
		_, err = io.Copy(to, from)
		from.Close()
		if err != nil {
			break
		}
	}
	return errors.Join(err, to.Close())
}

// software returns the archive of a name in additions, from the cache where it is there.
func (b Builder) software(ctx context.Context, name string) (archive string, err error) {
	s, ok := additions[name]
	if !ok {
		return "", errors.New("there is no such software")
	}
	unlock, err := b.lockCache()
	if err != nil {
		return "", err
	}
	defer unlock()
	archive = filepath.Join(b.Dir, "software-"+softwareFormat+"-"+distribution(), name+".cpio")
	if _, err := os.Stat(archive); err == nil {
		return archive, nil
	}
	names, err := closure(ctx, s.packages, s.follows)
	if err != nil {
		return "", err
	}
	packages := filepath.Join(filepath.Dir(archive), "packages")
	defer os.RemoveAll(packages)
	b.Progress(fmt.Sprintf("downloading %d packages for %s", len(names), name))
	tree, err := readPackages(ctx, packages, names, func(name string) bool { return !strings.HasPrefix(name, "/usr/share/doc/") })
	if err != nil {
		return "", err
	}
	data, err := s.pack(tree)
	if err != nil {
		return "", err
	}
	return archive, writeFile(archive, data, 0o644)
}

// follows tells the dependencies that are unpacked too.
func (s software) follows(name string) bool {
	begins := func(with string) bool { return strings.HasPrefix(name, with) }
	return !slices.ContainsFunc(s.without, begins) &&
		(isLibrary(name) || slices.ContainsFunc(s.packages, func(p string) bool { return begins(p + "-") }))
}

// pack makes the archive from the packages' files.
func (s software) pack(tree map[string]file) ([]byte, error) {
	var out bytes.Buffer
	c := newCPIO(&out)
	var programs []string
	for _, pattern := range s.programs {
		before := len(programs)
		for _, name := range sortedKeys(tree) {
			if ok, err := path.Match(pattern, name); err != nil {
				return nil, err
			} else if !ok {
				continue
			}
			real, ok := resolve(tree, name)
			if !ok {
				return nil, fmt.Errorf("%s links to a file that is in none of the packages", name)
			}
			programs = append(programs, name)
			c.File(name, 0o755, tree[real].data)
		}
		if len(programs) == before {
			return nil, fmt.Errorf("%s is in none of the packages", pattern)
		}
	}
	libs, err := libraries(tree, programs)
	if err != nil {
		return nil, err
	}
	for _, name := range sortedKeys(libs) {
		c.File(name, 0o755, libs[name])
	}
	wanted, err := regexp.Compile(s.files)
	if err != nil {
		return nil, err
	}
	for _, name := range sortedKeys(tree) {
		if real, ok := resolve(tree, name); ok && wanted.MatchString(name) {
			c.File(name, 0o644, tree[real].data)
		}
	}
	err = c.Close()
	return out.Bytes(), err
}
