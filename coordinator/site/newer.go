package site

import (
	"encoding/json"

	"colod/coordinator/config"
	"colod/coordinator/config/policy"
)

// A "newer" key of the configuration is one that an older release of colod would refuse. This file
// stores such keys where that release does not look. The description is the data that all hosts of
// the site share, under paths of the form KIND/OWNER/NAME (description.go).

// STORED FORMAT: the description has the keys of policy.IsNewer in kinds of their own, both as
// settings and as parts of a VM's entry. Stored descriptions have them there, and the other hosts
// look for them there, so a key stays in these kinds for good.
const (
	newer      = "newer-"     // newer-set/VM/KEY is set/VM/KEY, and newer-next/ is next/
	filedNewer = "newer-file" // newer-file/HOST/VM has what file/HOST/VM leaves out
)

// fileNewerKeys records the newer keys of a host's entry that do not have their defaults.
func (c *Change) fileNewerKeys(host string, p *config.Pair) {
	defaults, own := new(config.Pair).ListValues(), values{}
	for key, value := range p.ListValues() {
		if policy.IsNewer(key) && value != defaults[key] {
			own[key] = value
		}
	}
	if text, _ := json.Marshal(own); len(own) > 0 { // cannot fail for a map of strings
		c.put(filedNewer, host, p.Name, string(text))
	} else {
		c.drop(filedNewer, host, p.Name)
	}
}

// addNewerKeys adds the newer keys to a VM's entry that was read from file/.
func (d Description) addNewerKeys(host string, p *config.Pair) {
	var own values
	if e, is := d.get(filedNewer, host, p.Name); is && json.Unmarshal([]byte(e.Value), &own) == nil {
		for key, value := range own {
			if policy.IsNewer(key) {
				_ = p.SetValue(key, value) // a key or value that this colod does not know is left out
			}
		}
	}
}
