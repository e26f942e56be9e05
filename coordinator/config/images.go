package config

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
