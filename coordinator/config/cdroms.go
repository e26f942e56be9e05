package config

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"colod/qmp"
)

// This file checks the key cdroms, which lists a VM's CD images. A checker (validate.go) collects
// findings, each with its key, what is wrong, and how to fix it. ck.has is false for a key that is
// missing or has a problem already.

// cdroms checks the CDs of a VM. images has the owner of each disk image, by path.
func (ck checker) cdroms(p *Pair, key string, images map[string]imageOwner) {
	if n := len(p.CDROMs); n > qmp.MaxCDROMs {
		ck.bad(key, fmt.Sprintf("%d CD images are listed", n), fmt.Sprintf("list at most %d", qmp.MaxCDROMs))
	}
	for i, path := range p.CDROMs {
		k := fmt.Sprintf("%s[%d]", key, i)
		switch owner := images[filepath.Clean(path)]; {
		case !ck.has(k):
		case !filepath.IsAbs(path) || strings.ContainsAny(path, "\n\x00"):
			ck.bad(k, fmt.Sprintf("%q is not an absolute path", path), "write the path from / on")
		case slices.Contains(p.CDROMs[:i], path):
			ck.bad(k, fmt.Sprintf("%s is listed twice", path), "list each CD image once")
		case owner.name != "":
			ck.bad(k, fmt.Sprintf("%s is also the image of %s", path, owner.name), "list it either in disks or in cdroms")
		}
	}
}

// hostCDROMs warns of CD images that this host cannot use.
func (ck checker) hostCDROMs(c *Config, image func(path string) (what, cure string)) {
	for i := range c.Pairs {
		for j, path := range c.Pairs[i].CDROMs {
			key := fmt.Sprintf("pairs[%d].cdroms[%d]", i, j)
			if !ck.has(key) {
				continue
			}
			if what, cure := image(path); what != "" {
				ck.warn(key, what, cure)
			}
		}
	}
}
