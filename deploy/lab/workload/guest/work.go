package guest

import (
	"bufio"
	"bytes"
	"compress/flate"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"time"
)

// Work is something that a VM can be kept busy with: it changes memory in the way of a kind of
// program.
type Work struct {
	Name string // "colod.work=NAME" on the kernel's command line asks for it
	What string
	do   func(round func())

	Software string // the software that package image has to add to the VM; "" = none
}

// Works are all of them.
var Works = []Work{
	{Name: "compress", What: "compression", do: compressing},
	{Name: "hash", What: "a hash table", do: hashing},
	{Name: "sort", What: "sorting", do: sorting},
	{Name: "redis", What: "redis", do: storing},
	{Name: "pgbench", What: "PostgreSQL under pgbench", do: transacting, Software: "postgresql"},
	{Name: "compile", What: "a C compiler", do: compiling, Software: "gcc"},
}

// WorkBegins is what a VM prints on its console when it has done its work once.
const WorkBegins = "colod-guest: works"

// work runs the Work with this name for ever. A Work calls round after each piece of its work.
func work(name string) {
	i := slices.IndexFunc(Works, func(w Work) bool { return w.Name == name })
	if i < 0 {
		return // there is none to do
	}
	said := false
	Works[i].do(func() {
		if !said {
			said = true
			fmt.Println(WorkBegins)
		}
		time.Sleep(time.Millisecond) // to the other programs
	})
}

// numbers are the same in each copy of the VM.
func numbers() *rand.Rand { return rand.New(rand.NewPCG(1, 2)) }

// hashing counts in a table of a million numbers, in no order.
func hashing(round func()) {
	const keys = 1 << 20
	r, table := numbers(), make(map[uint64]uint64, keys)
	for {
		for range keys / 16 {
			table[r.Uint64N(keys)*0x9e3779b97f4a7c15]++
		}
		round()
	}
}

// sorting fills 16 MiB with numbers and sorts them.
func sorting(round func()) {
	r, all := numbers(), make([]uint64, 2<<20)
	for {
		for i := range all {
			all[i] = r.Uint64()
		}
		slices.Sort(all)
		round()
	}
}

// compressing packs 8 MiB of text.
func compressing(round func()) {
	r, text, line := numbers(), make([]byte, 8<<20), make([]byte, 0, 16)
	var packed bytes.Buffer
	w, err := flate.NewWriter(nil, flate.DefaultCompression)
	if err != nil {
		panic(err) // the level is one of the package's
	}
	for {
		for i := 0; i < len(text); i += 16 {
			copy(text[i:], fmt.Appendf(line[:0], "%015d ", r.Uint64N(1e9)))
		}
		packed.Reset()
		w.Reset(&packed)
		if _, err := w.Write(text); err != nil || w.Close() != nil {
			panic("a buffer takes everything")
		}
		round()
	}
}

// storing sets 100,000 keys of the VM's redis, in no order, a hundred in each request.
func storing(round func()) {
	const keys, many = 100_000, 100
	var c net.Conn
	for c == nil {
		var err error
		if c, err = net.Dial("tcp", "127.0.0.1:6379"); err != nil {
			time.Sleep(100 * time.Millisecond) // it has not started yet
		}
	}
	defer c.Close()
	r, answers := numbers(), bufio.NewReader(c)
	var ask []byte
	for {
		for range 10 {
			ask = ask[:0]
			for range many {
				ask = fmt.Appendf(ask, "SET key:%06d %064d\r\n", r.IntN(keys), r.Uint64())
			}
			if _, err := c.Write(ask); err != nil {
				fmt.Println("colod-guest: redis:", err)
				return
			}
			if _, err := io.CopyN(io.Discard, answers, many*int64(len("+OK\r\n"))); err != nil {
				fmt.Println("colod-guest: redis:", err)
				return
			}
		}
		round()
	}
}
