package api

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"time"
)

// Crash is a crash of a VM's operating system. The host keeps the end of the console's log and, if
// the VM has a screen, a screenshot.
type Crash struct {
	ID   string    `json:"id"`
	Time time.Time `json:"time"`
	// panic, dump (a panic with a dump of the VM's memory) or hang.
	Kind string `json:"kind"`
	What string `json:"what"` // the kind of crash, as a sentence
	// Directory on the host that has console.log and screen.png.
	Dir    string `json:"dir"`
	Screen bool   `json:"screen,omitempty"` // there is a screenshot
}

// CrashFile writes to w a file that the host keeps of a VM's crash. name is console.log or
// screen.png.
func (c *Client) CrashFile(ctx context.Context, vm, id, name string, w io.Writer) error {
	resp, err := c.Open(ctx, http.MethodGet, "/v1/pairs/"+url.PathEscape(vm)+"/crashes/"+url.PathEscape(id)+"/"+name, nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_, err = io.Copy(w, resp.Body)
	return err
}
