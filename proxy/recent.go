package proxy

import "maps"

// recentLimit bounds how many addresses a VM that forges them can make the proxy keep and announce.
const recentLimit = 1024

// recent is a map that keeps at least the recentLimit keys that were put last, and at most twice as
// many. So short-lived containers, each with a new address, cannot fill it permanently. New keys go
// into now. When now is full, it replaces before.
type recent[K, V comparable] struct{ now, before map[K]V }

func newRecent[K, V comparable]() recent[K, V] { return recent[K, V]{map[K]V{}, map[K]V{}} }

// put stores a value and reports whether the map has changed. A second map that receives only the
// puts that returned true has the same keys.
func (r *recent[K, V]) put(key K, value V) bool {
	was, known := r.now[key]
	if known && was == value {
		return false
	}
	delete(r.before, key)
	if !known && len(r.now) == recentLimit {
		r.age()
	}
	r.now[key] = value
	return true
}

// age drops the keys that were not put since its last call.
func (r *recent[K, V]) age() {
	clear(r.before)
	r.now, r.before = r.before, r.now
}

func (r *recent[K, V]) get(key K) (V, bool) {
	value, ok := r.now[key]
	if !ok {
		value, ok = r.before[key]
	}
	return value, ok
}

func (r *recent[K, V]) remove(key K) {
	delete(r.now, key)
	delete(r.before, key)
}

func (r *recent[K, V]) removeFunc(match func(K, V) bool) {
	maps.DeleteFunc(r.now, match)
	maps.DeleteFunc(r.before, match)
}

// each calls visit for every entry, those of the older generation first.
func (r *recent[K, V]) each(visit func(K, V)) {
	for _, m := range [...]map[K]V{r.before, r.now} {
		for key, value := range m {
			visit(key, value)
		}
	}
}
