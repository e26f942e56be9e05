package api

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"time"
)

// Crash is a crash of a guest, of which a node keeps the end of the console's log and, for a guest
// with a screen, a picture of that.
type Crash struct {
	ID     string    `json:"id"`
	Time   time.Time `json:"time"`
	Kind   string    `json:"kind"` // panic, dump (a panic with a dump of the guest's memory), hang
	What   string    `json:"what"` // kind as a sentence
	Dir    string    `json:"dir"`  // on the node, with console.log and screen.png
	Screen bool      `json:"screen,omitempty"`
}

// CrashFile writes to w a file that the host keeps of a VM's crash. name is console.log or
// screen.png.
func (c *Client) CrashFile(ctx context.Context, pair, id, name string, w io.Writer) error {
	resp, err := c.Open(ctx, http.MethodGet, "/v1/pairs/"+url.PathEscape(pair)+"/crashes/"+url.PathEscape(id)+"/"+name, nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_, err = io.Copy(w, resp.Body)
	return err
}
