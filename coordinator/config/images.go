package config

// ListOwnImages returns the size of each disk image of which a host has its own copy, by path.
func ListOwnImages(pairs []*Pair) map[string]int64 {
	images := map[string]int64{}
	for _, p := range pairs {
		for _, d := range p.Disks {
			if d.Kind != "shared" {
				images[d.Path] = int64(d.Size)
			}
		}
	}
	return images
}
