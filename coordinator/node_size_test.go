package coordinator

import (
	"reflect"
	"testing"
)

// TestNodeEmbedsNothing: TestTypesStaySmall in docs counts only the methods that are declared on Node.
func TestNodeEmbedsNothing(t *testing.T) {
	for field := range reflect.TypeFor[Node]().Fields() {
		if field.Anonymous {
			t.Errorf("Node embeds %s, whose methods are not counted", field.Name)
		}
	}
}
