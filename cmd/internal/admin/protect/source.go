package protect

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"colod/cmd/internal/admin/hypervisor"
	"colod/cmd/internal/admin/vmimport"
	"colod/coordinator/config"
	"colod/internal/exitcode"
)

// Source is a VM that colod does not run yet: a VM of a hypervisor on this host, or a file.
type Source struct {
	vm    *hypervisor.VM // nil for a disk image
	image string
	build func() (*vmimport.Machine, error) // of a VM that does not exist yet
}

// NewBuiltSource returns the source for a new VM. Each call of build returns a machine of its own.
func NewBuiltSource(build func() (*vmimport.Machine, error)) *Source { return &Source{build: build} }

// NewImageSource returns the source for a disk image, an appliance or a backup.
func NewImageSource(path string) *Source { return &Source{image: path} }

// adviseOtherName returns the fix for a name that is taken. colod create has no flag for the name.
func (s *Source) adviseOtherName() string {
	if s.build != nil {
		return "choose another name"
	}
	return "choose another name with --name"
}

func (s *Source) String() string {
	if s.vm != nil {
		return s.vm.String()
	}
	if s.build != nil {
		return "the new VM"
	}
	what := map[string]string{
		".ova": "appliance ", ".ovf": "appliance ", ".vmx": "VM of VMware ", ".vma": "backup ", ".zst": "backup ", ".gz": "backup ", ".lzo": "backup ",
	}
	return cmp.Or(what[strings.ToLower(filepath.Ext(s.image))], "disk image ") + s.image
}

// FindSource looks for a file or a VM of this name. It returns nil if there is none, and an error
// if there are several.
func FindSource(ctx context.Context, name string) (*Source, error) {
	var found []Source
	var spellings []string
	if st, err := os.Stat(name); err == nil && !st.IsDir() && filepath.Ext(name) != ".conf" {
		path := name
		if !strings.Contains(path, "/") {
			path = "./" + path
		}
		found, spellings = append(found, Source{image: name}), append(spellings, path+" for the disk image")
	}
	if id, ok := strings.CutSuffix(filepath.Base(name), ".conf"); ok {
		name = hypervisor.Proxmox + ":" + id
	}
	if !strings.Contains(name, "/") {
		all, err := hypervisor.Find(ctx, name)
		if err != nil && len(found) == 0 {
			return nil, fmt.Errorf("look for %s: %w", name, err)
		}
		for i := range all {
			found, spellings = append(found, Source{vm: &all[i]}), append(spellings, all[i].Word()+" for "+all[i].String())
		}
	}
	switch len(found) {
	case 0:
		return nil, nil
	case 1:
		return &found[0], nil
	}
	return nil, exitcode.UsageError(fmt.Errorf("%s may mean several things: write %s", name, strings.Join(spellings, ", or ")))
}

// readMachine reads the VM's hardware, and applies --memory and --smp. text is the hypervisor's own
// description of the VM.
func (s *Source) readMachine(ctx context.Context, o *Options) (m *vmimport.Machine, text string, err error) {
	if s.build != nil {
		m, err = s.build()
	} else if s.vm == nil {
		m, err = vmimport.ReadSource(ctx, s.image, o.Format)
	} else if text, err = s.vm.Description(ctx); err == nil && s.vm.Program == hypervisor.Proxmox {
		m, err = vmimport.ReadProxmoxVM([]byte(strings.Replace("\n"+text, "\nonboot: 1", "", 1)), s.vm.ID()) // the job turns autostart off, so no warning is needed
	} else if err == nil {
		m, err = vmimport.FromDomain([]byte(text))
	}
	if err != nil {
		return nil, "", err
	}
	if o.Memory != "" {
		memory, err := config.ParseSize(o.Memory)
		if err != nil {
			return nil, "", fmt.Errorf("--memory: %w", err)
		}
		m.SetMemory(int64(memory))
	}
	m.SMP = cmp.Or(o.SMP, m.SMP)
	return m, text, nil
}
