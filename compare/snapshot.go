package compare

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"unsafe"
)

// A snapshot holds the whole state of an Engine, so that another one can continue exactly as it
// would. It is the name of its layout, followed by the values of the fields in the order of their
// declaration. It is made by reflection, and has no names of fields or types; see layout.go.

// ErrSnapshot means that a snapshot is damaged or has an unknown layout.
var ErrSnapshot = errors.New("not a snapshot of this version's engine")

var byteType = reflect.TypeFor[byte]()

// Snapshot appends the state of e to b. No results may be pending, so call it after Out and its
// Reset.
func (e *Engine) Snapshot(b []byte) []byte {
	s := snapWriter{b: b, ids: map[unsafe.Pointer]uint64{}}
	s.writeUint(layouts[newestLayout].name)
	s.writeValue(reflect.ValueOf(e).Elem())
	for len(s.todo) > 0 {
		v := s.todo[0]
		s.todo = s.todo[1:]
		s.writeValue(v)
	}
	return s.b
}

// Restore loads a snapshot into e. e must be new, and have the configuration of the engine that
// made the snapshot.
func (e *Engine) Restore(b []byte) error {
	return e.readSnapshot(&snapReader{b: b, room: leastRoom + roomPerByte*len(b)})
}

func (e *Engine) readSnapshot(s *snapReader) error {
	var isKnown bool
	if s.layout, isKnown = findLayout(s.readUint()); !isKnown {
		return ErrSnapshot
	}
	s.readValue(reflect.ValueOf(e).Elem())
	s.layout.keepDecisions(e)
	for i := 0; i < len(s.objects); i++ {
		s.readValue(s.objects[i])
	}
	if s.err == nil && len(s.b) > 0 {
		s.err = fmt.Errorf("%w: %d bytes are left", ErrSnapshot, len(s.b))
	}
	return s.err
}

// makeSettable returns v in a form that can be set even if it is an unexported field. v must be
// addressable.
func makeSettable(v reflect.Value) reflect.Value {
	return reflect.NewAt(v.Type(), unsafe.Pointer(v.UnsafeAddr())).Elem()
}

// snapWriter encodes values. It writes a pointer as a number, and its target later.
type snapWriter struct {
	b    []byte                    // the output
	ids  map[unsafe.Pointer]uint64 // the number of each pointer seen, from 1; nil is 0
	next uint64                    // the last number assigned
	todo []reflect.Value           // targets that are not written yet, by number
}

func (s *snapWriter) writeUint(n uint64) { s.b = binary.AppendUvarint(s.b, n) }

func (s *snapWriter) writeValue(v reflect.Value) {
	switch v.Kind() {
	case reflect.Bool:
		if v.Bool() {
			s.b = append(s.b, 1)
		} else {
			s.b = append(s.b, 0)
		}
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		s.b = binary.AppendVarint(s.b, v.Int())
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		s.writeUint(v.Uint())
	case reflect.String:
		s.writeUint(uint64(v.Len()))
		s.b = append(s.b, v.String()...)
	case reflect.Struct:
		for field, value := range v.Fields() {
			if newestLayout.hasField(field) {
				s.writeValue(value)
			}
		}
	case reflect.Array:
		for i := range v.Len() {
			s.writeValue(v.Index(i))
		}
	case reflect.Slice:
		s.writeUint(uint64(v.Len()))
		if v.Type().Elem() == byteType {
			s.b = append(s.b, v.Bytes()...)
			return
		}
		for i := range v.Len() {
			s.writeValue(v.Index(i))
		}
	case reflect.Map:
		s.writeUint(uint64(v.Len()))
		s.writeMap(v)
	case reflect.Pointer:
		if v.IsNil() {
			s.writeUint(0)
			return
		}
		p := v.UnsafePointer()
		id := s.ids[p]
		if id == 0 {
			s.next++
			id = s.next
			s.ids[p] = id
			s.todo = append(s.todo, v.Elem())
		}
		s.writeUint(id)
	case reflect.Func:
	default:
		panic("compare: no snapshot of a " + v.Kind().String())
	}
}

// writeMap writes a map's entries in the order of their encoded keys, so that equal states give
// equal snapshots.
func (s *snapWriter) writeMap(v reflect.Value) {
	type entry struct {
		key   []byte
		value reflect.Value
	}
	all := make([]entry, 0, v.Len())
	for it := v.MapRange(); it.Next(); {
		k := snapWriter{}
		k.writeValue(it.Key())
		all = append(all, entry{k.b, it.Value()})
	}
	slices.SortFunc(all, func(a, b entry) int { return bytes.Compare(a.key, b.key) })
	for _, x := range all {
		s.b = append(s.b, x.key...)
		s.writeValue(x.value)
	}
}

// Restoring a snapshot may allocate leastRoom bytes, plus roomPerByte for each of its bytes. Real
// snapshots need less than 10 per byte: a flow takes 1.5 KiB, mostly for numbers that are encoded
// in a byte or two.
const (
	leastRoom   = 1 << 20
	roomPerByte = 24
)

// snapReader decodes the output of a snapWriter.
type snapReader struct {
	b       []byte          // the unread input
	room    int             // bytes of memory that may still be allocated
	layout  layout          // of the snapshot
	err     error           // the first error; nothing is read after it
	objects []reflect.Value // the targets of pointers; number n is objects[n-1]
}

func (s *snapReader) readUint() uint64 {
	n, k := binary.Uvarint(s.b)
	if k <= 0 {
		s.markDamaged()
		return 0
	}
	s.b = s.b[k:]
	return n
}

func (s *snapReader) markDamaged() {
	if s.err == nil {
		s.err = fmt.Errorf("%w: it is damaged", ErrSnapshot)
	}
	s.b = nil
}

// readCount reads a number of elements. Each takes at least one byte, so the number cannot exceed
// the unread input.
func (s *snapReader) readCount() int {
	n := s.readUint()
	if n > uint64(len(s.b)) {
		s.markDamaged()
		return 0
	}
	return int(n)
}

// reserveMemory accounts for n values of type t before they are allocated. It returns false if that
// is more than a snapshot of this size may need.
func (s *snapReader) reserveMemory(n int, t reflect.Type) bool {
	size := int(t.Size()) + 1
	if n > s.room/size {
		s.markDamaged()
		return false
	}
	s.room -= n * size
	return true
}

func (s *snapReader) readValue(v reflect.Value) {
	if s.err != nil {
		return
	}
	v = makeSettable(v)
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(s.readUint() != 0)
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		n, k := binary.Varint(s.b)
		if k <= 0 || v.OverflowInt(n) {
			s.markDamaged()
			return
		}
		s.b = s.b[k:]
		v.SetInt(n)
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		n := s.readUint()
		if v.OverflowUint(n) {
			s.markDamaged()
			return
		}
		v.SetUint(n)
	case reflect.String:
		n := s.readCount()
		v.SetString(string(s.b[:n]))
		s.b = s.b[n:]
	case reflect.Struct:
		for field, value := range v.Fields() {
			if s.layout.hasField(field) {
				s.readValue(value)
			}
		}
	case reflect.Array:
		for i := range v.Len() {
			s.readValue(v.Index(i))
		}
	case reflect.Slice:
		s.readSlice(v)
	case reflect.Map:
		n := s.readCount()
		if n == 0 {
			if !v.IsNil() {
				v.Clear()
			}
			return
		}
		if !s.reserveMemory(n, v.Type().Key()) || !s.reserveMemory(n, v.Type().Elem()) {
			return
		}
		m := reflect.MakeMapWithSize(v.Type(), n)
		for range n {
			k, e := reflect.New(v.Type().Key()).Elem(), reflect.New(v.Type().Elem()).Elem()
			s.readValue(k)
			s.readValue(e)
			m.SetMapIndex(k, e)
		}
		v.Set(m)
	case reflect.Pointer:
		s.readPointer(v)
	}
}

func (s *snapReader) readSlice(v reflect.Value) {
	n := s.readCount()
	if n == 0 {
		v.SetZero()
		return
	}
	if !s.reserveMemory(n, v.Type().Elem()) {
		return
	}
	sl := reflect.MakeSlice(v.Type(), n, n)
	v.Set(sl)
	if v.Type().Elem() == byteType {
		reflect.Copy(sl, reflect.ValueOf(s.b[:n]))
		s.b = s.b[n:]
		return
	}
	for i := range n {
		s.readValue(sl.Index(i))
	}
}

func (s *snapReader) readPointer(v reflect.Value) {
	id := s.readUint()
	switch {
	case id == 0:
		v.SetZero()
	case id <= uint64(len(s.objects)):
		o := s.objects[id-1]
		if o.Type() != v.Type().Elem() {
			s.markDamaged()
			return
		}
		v.Set(o.Addr())
	case id == uint64(len(s.objects))+1:
		if !s.reserveMemory(1, v.Type().Elem()) {
			return
		}
		o := reflect.New(v.Type().Elem())
		s.objects = append(s.objects, o.Elem())
		v.Set(o)
	default:
		s.markDamaged()
	}
}
