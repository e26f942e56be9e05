package configfile

import (
	"fmt"
	"os"

	"github.com/goccy/go-yaml"

	"colod/coordinator/config"
	"colod/coordinator/siteconfig"
	"colod/internal/util/atomicfile"
	"colod/internal/util/lazyre"
	"colod/internal/util/usertext"
)

var copyRateLine = lazyre.New(`(?m)^copy_rate: +[^\s#].*\n?`)

// DropNewerKeys takes the keys that the previous release refuses, and the entries of removed VMs,
// out of a file, and returns the VMs whose entries had some.
func DropNewerKeys(file string) (change *Change, changed []string, err error) {
	unlock, err := atomicfile.Lock(file)
	if err != nil {
		return nil, nil, fmt.Errorf("read configuration: %w", err)
	}
	defer unlock()
	c, err := config.LoadToExtend(file)
	if err != nil {
		return nil, nil, err
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, nil, fmt.Errorf("read configuration: %w", err)
	}
	var written struct { // also with the defaults for their values
		Pairs    []map[string]any `yaml:"pairs"`
		CopyRate any              `yaml:"copy_rate"`
	}
	if plain, err := usertext.Decode(text); err != nil || yaml.Unmarshal(plain, &written) != nil || len(written.Pairs) != len(c.Pairs) {
		return nil, nil, fmt.Errorf("cannot tell the keys of the VMs in %s: take out each key keep_slow_secondary and boot_cd by hand", file)
	}
	for i, p := range c.Pairs {
		vm, _ := written.Pairs[i]["vm"].(map[string]any)
		if _, has := written.Pairs[i]["keep_slow_secondary"]; !has && vm["boot_cd"] == nil {
			continue
		}
		p.KeepSlow, p.VM.BootCD, changed = false, false, append(changed, p.Name)
		if text, err = config.ReplacePair(file, text, p.Name, config.FormatEntry(c.OmitDerived(p))); err != nil {
			return nil, nil, err
		}
	}
	for _, name := range siteconfig.ListRemoved(c) { // that release would take such an entry for the VM that has its name now
		if c.Spare.Bridge == "" {
			break // no other host has given this one a VM
		}
		if text, err = config.RemovePair(file, text, name); err != nil {
			return nil, nil, err
		}
		changed = append(changed, name)
	}
	if written.CopyRate != nil {
		rest := copyRateLine().ReplaceAll(text, nil)
		if len(rest) == len(text) {
			return nil, nil, fmt.Errorf("take the key copy_rate out of %s by hand", file)
		}
		text, changed = rest, append(changed, "this host")
	}
	if change = (&Change{File: file, Changed: len(changed) > 0}); change.Changed {
		change.Backup, err = replaceFile(file, text)
	}
	return change, changed, err
}
