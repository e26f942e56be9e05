package guest

import (
	"bytes"
	"net/http"
	"strconv"
	"sync"
	"time"
)

const touchedPage = 4096

// touched is the memory of touch. It is made at the first request.
var touched = sync.OnceValue(func() []byte { return bytes.Repeat([]byte{1}, 32<<20) })

// touch serves GET /touch in the lab's VM. It reads each page of 32 MiB, as a database does for one
// answer. With ?write it first changes the pages of 8 MiB, and its answer differs between the
// copies.
func touch(w http.ResponseWriter, r *http.Request) {
	memory, sum, drawn := touched(), 0, ""
	if r.URL.Query().Has("write") {
		for at := 0; at < 8<<20; at += touchedPage {
			memory[at]++
		}
		drawn = " " + time.Now().Format(time.RFC3339Nano)
	}
	for at := 0; at < len(memory); at += touchedPage {
		sum += int(memory[at])
	}
	text(w, strconv.Itoa(sum)+drawn)
}
