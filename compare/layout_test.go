package compare

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"colod/internal/test/must"
)

var update = flag.Bool("update", false, "write the names of the fields to "+fieldsFile)

const fieldsFile = "testdata/snapshot-fields.txt"

// shapes has the checksum of each layout's shape, by the layout's name. Recordings with these
// shapes exist, so the row of a released layout never changes.
var shapes = map[uint64]string{
	9041098958031234616:  "1d10d5b1de0b7618",
	15361297576275474242: "7d93302ad4b4bffb",
	2189133757536322126:  "334e2d313bc9d355",
	14861538578568813016: "ce32dee99d530bfb",
	7824804380491975214:  "4e26a08b3c661580",
	11650317894402763519: "e69f4fe42df8748e",
}

// shape describes what a snapshot of one layout consists of.
type shape struct {
	t       *testing.T
	layout  layout
	kinds   []string       // all that decides how the bytes are read; it has no Go name
	fields  []string       // Type.field, in the order in which the walk meets them first
	targets []reflect.Type // of pointers
}

func describeShape(t *testing.T, l layout) *shape {
	s := &shape{t: t, layout: l}
	s.add(reflect.TypeFor[Engine]())
	for i := 0; i < len(s.targets); i++ {
		s.kinds = append(s.kinds, "target")
		s.add(s.targets[i])
	}
	return s
}

func (s *shape) add(typ reflect.Type) {
	switch kind := typ.Kind(); kind {
	case reflect.Struct:
		for f := range typ.Fields() {
			if !s.layout.hasField(f) {
				continue
			}
			typeName, _, _ := strings.Cut(typ.Name(), "[")
			if name := typeName + "." + f.Name; !slices.Contains(s.fields, name) && f.Name != "_" {
				s.fields = append(s.fields, name)
			}
			s.add(f.Type)
		}
	case reflect.Pointer:
		if !slices.Contains(s.targets, typ.Elem()) {
			s.targets = append(s.targets, typ.Elem())
		}
		s.kinds = append(s.kinds, fmt.Sprint("pointer ", slices.Index(s.targets, typ.Elem())))
	case reflect.Map:
		s.addGroup("map", typ.Key())
		s.addGroup("to", typ.Elem())
	case reflect.Array:
		s.addGroup(fmt.Sprint("array ", typ.Len()), typ.Elem())
	case reflect.Slice:
		if typ.Elem() == byteType {
			s.kinds = append(s.kinds, "bytes")
		} else {
			s.addGroup("slice", typ.Elem())
		}
	case reflect.Func: // it takes no byte
	case reflect.Chan, reflect.Interface, reflect.UnsafePointer, reflect.Uintptr,
		reflect.Float32, reflect.Float64, reflect.Complex64, reflect.Complex128:
		s.t.Errorf("a snapshot cannot hold the %s after %s", kind, s.fields[len(s.fields)-1])
	default:
		s.kinds = append(s.kinds, kind.String())
	}
}

func (s *shape) addGroup(name string, element reflect.Type) {
	s.kinds = append(s.kinds, name)
	s.add(element)
	s.kinds = append(s.kinds, "end")
}

func (s *shape) computeSum() string {
	sum := sha256.Sum256([]byte(strings.Join(s.kinds, "\n")))
	return fmt.Sprintf("%x", sum[:8])
}

// findMoved returns a field whose place has changed among the fields that both lists have.
func findMoved(before, now []string) (field string) {
	keepCommon := func(list, other []string) []string {
		return slices.DeleteFunc(slices.Clone(list), func(f string) bool { return !slices.Contains(other, f) })
	}
	before, now = keepCommon(before, now), keepCommon(now, before)
	for i := range before {
		if before[i] != now[i] {
			return now[i]
		}
	}
	return ""
}

// TestLayouts notices each change of the engine's fields that would make a stored recording
// unreadable, or put its values into other fields.
func TestLayouts(t *testing.T) {
	const advice = "The comment on layout in layout.go says how to add, rename or retire a field."
	for name := range shapes {
		if _, isKnown := findLayout(name); !isKnown {
			t.Errorf("the layout %d is gone, so its recordings no longer open", name)
		}
	}
	for l := range newestLayout + 1 {
		name, got := layouts[l].name, describeShape(t, l).computeSum()
		switch want, isPinned := shapes[name]; {
		case !isPinned:
			t.Errorf("the layout %q is new: add the row %d: %q to shapes", layouts[l].tag, name, got)
		case got != want:
			t.Errorf("the layout %d has the shape %s, not %s, so its recordings no longer open. "+
				"Change its row in shapes only if the layout is not released yet. %s", name, got, want, advice)
		}
	}
	if t.Failed() {
		return
	}

	// Two fields of one kind can change places without a change of the shape. Only names show that.
	text, err := os.ReadFile(fieldsFile)
	must.OK(t, err)
	before, now := strings.Fields(string(text)), describeShape(t, newestLayout).fields
	switch moved := findMoved(before, now); {
	case moved != "":
		t.Errorf("%s has moved, so it would get another field's value from a recording. Move it back. "+
			"If it has only taken over another field's name, edit %s by hand. %s", moved, fieldsFile, advice)
	case *update:
		must.OK(t, os.WriteFile(fieldsFile, []byte(strings.Join(now, "\n")+"\n"), 0o644))
	case !slices.Equal(before, now):
		t.Error("fields have new names, which does no harm to recordings. " +
			"Note the names with: go test ./compare -run TestLayouts -update")
	}
}

func TestUnknownLayoutIsRefused(t *testing.T) {
	snapshot := NewEngine(Config{}).Snapshot(nil)
	name, length := binary.Uvarint(snapshot)
	other := append(binary.AppendUvarint(nil, name+1), snapshot[length:]...)
	if err := NewEngine(Config{}).Restore(other); !errors.Is(err, ErrSnapshot) {
		t.Errorf("got %v, want %v", err, ErrSnapshot)
	}
}
