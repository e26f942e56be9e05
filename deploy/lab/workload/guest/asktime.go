package guest

import (
	"encoding/binary"
	"net"
	"net/http"
	"strconv"
	"time"
)

// askTime serves GET /ask-time in the lab's VM. It asks an NTP server n times, each time from
// another port and with the time of its own clock, which no two copies of the VM read at the same
// moment (RFC 5905). It says nothing of the answers, which only one copy gets.
func askTime(w http.ResponseWriter, r *http.Request) {
	n, err := strconv.Atoi(r.URL.Query().Get("n"))
	if err != nil || n < 0 || n > 1000 {
		http.Error(w, "n: want a number up to 1000", http.StatusBadRequest)
		return
	}
	for range n {
		time.Sleep(200 * time.Millisecond)
		c, err := net.Dial("udp", r.URL.Query().Get("server"))
		if err != nil {
			http.Error(w, "server: "+err.Error(), http.StatusBadGateway)
			return
		}
		question := make([]byte, 48)
		question[0] = 4<<3 | 3
		binary.BigEndian.PutUint64(question[40:], uint64(time.Now().UnixNano()))
		_, _ = c.Write(question)
		time.AfterFunc(time.Second, func() { c.Close() })
	}
	text(w, "asked")
}
