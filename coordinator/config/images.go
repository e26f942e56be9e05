package config

// A disk of the kind "shared" is one image that all hosts see. Of any other disk, each host has its
// own image.

// ListOwnImages returns the size of each disk image of which a host has its own copy, by path.
func ListOwnImages(vms []*Pair) map[string]int64 {
	images := map[string]int64{}
	for _, p := range vms {
		for _, d := range p.Disks {
			if d.Kind != "shared" {
				images[d.Path] = int64(d.Size)
			}
		}
	}
	return images
}
