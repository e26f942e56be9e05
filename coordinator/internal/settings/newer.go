package settings

import (
	"encoding/json"

	"colod/coordinator/config"
	"colod/internal/site/policy"
)

// Newer keys (policy.IsNewer) are stored in kinds of their own, for the sake of release 0011e8a6.
// That release drops all settings of a VM if it does not know one of them, and cannot read a VM's
// entry with an unknown key. But it keeps and merges entries of unknown kinds. STORED FORMAT: a key
// stays in these kinds for good.
const (
	newer      = "newer-"     // newer-set/PAIR/KEY is set/PAIR/KEY, and newer-next/ is next/
	filedNewer = "newer-file" // newer-file/NODE/PAIR has what file/NODE/PAIR leaves out
)

// fileNewerKeys records the newer keys of a host's entry that do not have their defaults.
func (c *Change) fileNewerKeys(node string, p *config.Pair) {
	defaults, own := new(config.Pair).ListValues(), values{}
	for key, value := range p.ListValues() {
		if policy.IsNewer(key) && value != defaults[key] {
			own[key] = value
		}
	}
	if text, _ := json.Marshal(own); len(own) > 0 { // cannot fail for a map of strings
		c.put(filedNewer, node, p.Name, string(text))
	} else {
		c.drop(filedNewer, node, p.Name)
	}
}

// addNewerKeys adds the newer keys to a VM's entry that was read from file/.
func (d Description) addNewerKeys(node string, p *config.Pair) {
	var own values
	if e, is := d.get(filedNewer, node, p.Name); is && json.Unmarshal([]byte(e.Value), &own) == nil {
		for key, value := range own {
			if policy.IsNewer(key) {
				_ = p.SetValue(key, value) // the key of a later release is left out
			}
		}
	}
}
