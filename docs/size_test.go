package docs

import "testing"

// methodLimit is the number of methods that no type reaches. A feature that would take a type there
// needs an owner of its own.
const methodLimit = 125

// largeTypes are past the limit. Each number may only get smaller.
var largeTypes = map[string]int{
	"compare.Engine":            158,
	"coordinator/driver.Driver": 132,
	"coordinator/pair.Machine":  184,
	"internal/lab.Lab":          126,
	"qmp/disk.Layout":           183,
}

func TestTypesStaySmall(t *testing.T) {
	methods := map[string]int{}
	for name, p := range packages(t) {
		for receiver, count := range p.methods {
			methods[name+"."+receiver] = count
		}
	}
	for name, count := range methods {
		if _, large := largeTypes[name]; !large && count >= methodLimit {
			t.Errorf("%s has %d methods, and must stay below %d", name, count, methodLimit)
		}
	}
	for name, allowed := range largeTypes {
		if count := methods[name]; count > allowed {
			t.Errorf("%s has %d methods, and may not grow beyond %d", name, count, allowed)
		} else if count < allowed {
			t.Errorf("%s has shrunk to %d methods: lower its number in largeTypes, or remove it", name, count)
		}
	}
}
