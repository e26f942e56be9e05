package certs

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"colod/internal/util/atomicfile"
)

// Files are a certificate, its key and the authorities that are trusted with it. Reload reads them
// again, so that new ones need no restart. Safe for use by many goroutines.
type Files struct {
	ca, cert, key string
	check         func(*Material) error // what must hold besides; may be nil
	kept          string                // where the last ones that could be used are kept; may be ""

	now atomic.Pointer[Material]

	mu     sync.Mutex // one reads at a time
	failed [sha256.Size]byte
	why    error // of failed
}

// Material is what the files held when they were read.
type Material struct {
	Cert tls.Certificate
	Pool *x509.CertPool
	sum  [sha256.Size]byte
}

// Open reads the files for the first time.
func Open(ca, cert, key string) (*Files, error) { return open(ca, cert, key, "", nil) }

// OpenKept is Open for files whose content is also kept in a file of state_dir. It is used when the
// files cannot be, such as after a renewal that was interrupted between certificate and key. Reload
// then returns what is wrong with them.
func OpenKept(ca, cert, key, kept string) (*Files, error) { return open(ca, cert, key, kept, nil) }

// Await is OpenKept for a program that can start without the files. Until they can be used, no
// authority is trusted and no certificate is presented.
func Await(ca, cert, key, kept string) *Files {
	f := &Files{ca: ca, cert: cert, key: key, kept: kept}
	if _, err := f.Reload(); err != nil && !f.recall() {
		f.now.Store(&Material{Pool: x509.NewCertPool()})
	}
	return f
}

func open(ca, cert, key, kept string, check func(*Material) error) (*Files, error) {
	f := &Files{ca: ca, cert: cert, key: key, kept: kept, check: check}
	_, err := f.Reload()
	if err != nil && !f.recall() {
		return nil, err
	}
	return f, nil
}

// Now is what counts: what the files held when they were last read and could be used.
func (f *Files) Now() *Material { return f.now.Load() }

// Reload reads the files and reports whether they have changed. Files that cannot be used together
// change nothing, such as a new certificate whose key is not there yet. The error is the same one
// for as long as they stay like that.
func (f *Files) Reload() (changed bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var held [3][]byte
	for i, r := range []struct{ path, what, cure string }{
		{f.ca, "authority certificate", "colod cert ca makes one"},
		{f.cert, "certificate", "colod cert host makes them"},
		{f.key, "key", "colod cert host makes them"},
	} {
		if held[i], err = readPEM(r.path); err != nil {
			return false, fmt.Errorf("read %s: %w; %s", r.what, err, r.cure)
		}
	}
	sum := sumOf(held)
	was := f.now.Load()
	if was != nil && was.sum == sum {
		return false, nil
	}
	m, err := f.use(held[0], held[1], held[2])
	if err != nil {
		if f.why == nil || f.failed != sum {
			f.failed, f.why = sum, err
		}
		return false, f.why
	}
	m.sum = sum
	f.now.Store(m)
	f.keep(held)
	return was != nil, nil
}

// keep writes the files' content where recall finds it. It holds the key, so only colod's user may
// read it. keep ignores errors, because the files themselves are good, and a state_dir that cannot
// be written is reported as such.
func (f *Files) keep(held [3][]byte) {
	if f.kept == "" {
		return
	}
	data, err := json.Marshal(held)
	if err != nil {
		return
	}
	if old, err := os.ReadFile(f.kept); err == nil && bytes.Equal(old, data) {
		return
	}
	if os.MkdirAll(filepath.Dir(f.kept), 0o700) == nil {
		_ = atomicfile.Replace(f.kept, data)
	}
}

// recall uses what was kept, and reports whether that can be used.
func (f *Files) recall() bool {
	if f.kept == "" {
		return false
	}
	data, err := os.ReadFile(f.kept)
	if err != nil {
		return false
	}
	var held [3][]byte
	if json.Unmarshal(data, &held) != nil {
		return false
	}
	m, err := f.use(held[0], held[1], held[2])
	if err != nil {
		return false
	}
	m.sum = sumOf(held)
	f.now.Store(m)
	return true
}

func sumOf(held [3][]byte) [sha256.Size]byte {
	h := sha256.New()
	for _, b := range held {
		fmt.Fprintf(h, "%d ", len(b))
		h.Write(b)
	}
	return [sha256.Size]byte(h.Sum(nil))
}

func (f *Files) use(ca, cert, key []byte) (*Material, error) {
	m := &Material{Pool: x509.NewCertPool()}
	if !m.Pool.AppendCertsFromPEM(ca) {
		return nil, fmt.Errorf("read authority certificate: no certificate in %s", f.ca)
	}
	var err error
	if m.Cert, err = tls.X509KeyPair(cert, key); err != nil {
		return nil, fmt.Errorf("read certificate %s with key %s: %w; colod cert host makes them", f.cert, f.key, err)
	}
	if f.check != nil {
		if err := f.check(m); err != nil {
			return nil, fmt.Errorf("check certificate %s: %w", f.cert, err)
		}
	}
	return m, nil
}
