package vmimport

import (
	"strings"
	"testing"

	"colod/coordinator/config"
	"colod/internal/test/must"
)

// Each reader's description gets into the entry, and from there into an exported domain.
func TestDescriptionIsCarriedOver(t *testing.T) {
	dir, long := makeReaderDir(t), "x"+strings.Repeat("ü", config.MaxDescription)
	for _, c := range []struct {
		edit
		want string
	}{
		{edit{"xml", "</name>", "</name><title>Shop</title><description>Büro &lt;7&gt;\nsales\n</description>"}, "Shop\nBüro <7>\nsales"},
		{edit{"xml", "</name>", "</name><description>" + long + "</description>"}, long[:config.MaxDescription-1]},
		{edit{"conf", "#the shop\n", "#Shop%3A B%C3%BCro%1B\n#\n#100%\n#qmdump#map:scsi0:drive-scsi0:local:raw:\n"}, "Shop: Büro\n\n100%"},
		{edit{"conf", "#the shop\n", "description: Shop%0Asales%0A\n"}, "Shop\nsales"},
		{addVMX(`annotation = "Shop|0D|0A|22sales|22"`), "Shop\n\"sales\""},
		{addOVF("</VirtualSystem>", "<AnnotationSection><Info>A note</Info><Annotation>Shop</Annotation></AnnotationSection>"), "Shop"},
	} {
		m, err := c.read(t, dir)
		must.OK(t, err)
		m.Disks, m.CDROMs, m.NVRAM, m.UEFI = nil, nil, nil, false // they have no copies yet
		entry, err := m.Describe(place)
		must.OK(t, err)
		p, err := config.CheckPair("entry", []byte(strings.Replace(entry, "  - ", "    ", 1)))
		if must.OK(t, err); p.Description != c.want {
			t.Errorf("%s: the description is %.80q, want %.80q", c.reader, p.Description, c.want)
		}
		exported, err := ToDomain(p, nil, nil, nil)
		must.OK(t, err)
		if !strings.Contains(exported, "<description>"+c.want[:3]) {
			t.Errorf("%s: the domain is\n%.500s", c.reader, exported)
		}
	}
}
