package server

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/driver"
)

// A command makes each backup, and reports the outcome to its daemon. This file takes that report
// for a regular backup, such as the nightly one. A host "has a part" in a VM if the VM lists it, or
// if it has or is getting a copy.

// shareTimeout limits the request that tells another host of a backup. It is shorter than the time
// for which the command waits for this host's response.
const shareTimeout = 10 * time.Second

// backupOutcome notes how a regular backup has ended. The VM's other hosts are informed of a
// success, so that none repeats the nightly backup after the VM has moved there. A failure stays on
// this host, which sends the notification.
func (s *Server) backupOutcome(w http.ResponseWriter, r *http.Request) {
	var o api.BackupOutcome
	s.onVM(w, r, &o, func(ctx context.Context, d *driver.Driver) (any, error) {
		if o.Node = cmp.Or(findRelay(r), s.cfg.Node); o.Time.IsZero() {
			o.Time = time.Now()
		}
		d.Backups().NoteOutcome(o)
		st, _ := s.daemon.VMStatus(d.Name())
		var wg sync.WaitGroup
		for _, peer := range st.Peers {
			if o.Error == "" && s.peers.Connected(peer.Node) {
				wg.Go(func() {
					if err := s.shareOutcome(ctx, peer.Node, d.Name(), o); err != nil {
						s.log.Info().Err(err).Str("pair", d.Name()).Str("peer", peer.Node).Msg("the other host does not know about the backup")
					}
				})
			}
		}
		wg.Wait()
		return struct{}{}, nil
	})
}

// shareOutcome sends the outcome of a backup to another host, where noteOtherBackup takes it.
func (s *Server) shareOutcome(ctx context.Context, host, vm string, o api.BackupOutcome) error {
	ctx, cancel := context.WithTimeout(ctx, shareTimeout)
	defer cancel()
	data, err := json.Marshal(o)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://colod/v1/pairs/"+url.PathEscape(vm)+"/backup/outcome", bytes.NewReader(data))
	if err != nil {
		return err
	}
	resp, err := s.peers.API(host).RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("it answers %s", resp.Status)
	}
	return nil
}

// noteOtherBackup notes a successful backup that another host reports. Such a success does not
// clear this host's failure to write to another directory.
func (s *Server) noteOtherBackup(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	from, _ := r.Context().Value(fromHost{}).(string)
	if !d.HasPart(from) {
		refuse(w, http.StatusForbidden, fmt.Sprintf("host %s is not a host of VM %s", from, d.Name()))
		return
	}
	var o api.BackupOutcome
	if err := body(r, &o); err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	// o.Node differs from the sender if a third host has relayed the outcome to the sender.
	if o.Node == "" || !d.HasPart(o.Node) {
		o.Node = from
	}
	own := d.Backups().Outcome()
	hasFailedHere := own != nil && own.Error != "" && own.Path != ""
	// A failure here has the directory of all backups as its Path. A success has the backup's own
	// path, which is below DIRECTORY/VM.
	if !hasFailedHere || strings.HasPrefix(o.Path, filepath.Join(own.Path, d.Name())+"/") {
		d.Backups().NoteOutcome(o)
	}
	reply(w, http.StatusOK, struct{}{})
}
