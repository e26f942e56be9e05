package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"colod/internal/util/termsafe"
)

// This file has the command status. It examines each site, which is the witness's directory for one
// group of hosts (site.go), and queries that group's etcd.

// state is what status shows of a group of hosts.
type state struct {
	Hosts          []host     `json:"hosts"`
	Name           string     `json:"name"`
	Endpoint       string     `json:"endpoint"`
	Healthy        bool       `json:"healthy"`
	Problems       []string   `json:"problems"`
	Size           int64      `json:"size_bytes"` // of the database
	LastBackup     *time.Time `json:"last_backup,omitempty"`
	CertificateEnd *time.Time `json:"certificate_end,omitempty"`
}

// host is one that uses the witness.
type host struct {
	Name      string `json:"name"`
	Connected bool   `json:"connected"` // in the last 30 s
}

func (w *invocation) statusCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show how the witness is, and who uses it",
		Long:  `Status shows each group of hosts that uses this witness. The exit status is 1 if one of them has a problem.`,
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := sites(w.dir)
			if errors.Is(err, os.ErrPermission) {
				return fmt.Errorf("%w: run colod-witness status as root", err)
			}
			if err == nil && len(all) == 0 {
				_, err = choose(w.dir, "")
			}
			states := []state{}
			for _, s := range all {
				states = append(states, s.look(cmd.Context()))
			}
			if w.json {
				enc := json.NewEncoder(w.out)
				enc.SetIndent("", "  ")
				err = errors.Join(err, enc.Encode(map[string]any{"version": version, "groups": states}))
			} else {
				w.table(states)
			}
			for _, s := range states {
				if !s.Healthy && err == nil {
					err = errors.New("the witness has a problem")
				}
			}
			return err
		},
	}
	cmd.Flags().BoolVar(&w.json, "json", false, "print JSON")
	return cmd
}

func (w *invocation) table(states []state) {
	t := tabwriter.NewWriter(w.out, 0, 0, 2, ' ', 0)
	if len(states) > 0 {
		fmt.Fprintln(t, "HOSTS OF\tSTATE\tADDRESS\tDATABASE\tLAST BACKUP\tCERTIFICATE ENDS\tHOSTS")
	}
	for _, s := range states {
		how := "healthy"
		if !s.Healthy {
			how = "problem"
		}
		day := func(t *time.Time, form string) string {
			if t == nil {
				return "-"
			}
			return t.Local().Format(form)
		}
		var hosts []string
		for _, h := range s.Hosts {
			if !h.Connected {
				h.Name += " (not connected)"
			}
			hosts = append(hosts, h.Name)
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%d KiB\t%s\t%s\t%s\n", s.Name, how, s.Endpoint, s.Size>>10, day(s.LastBackup, "2006-01-02 15:04"),
			day(s.CertificateEnd, time.DateOnly), termsafe.Text(strings.Join(hosts, ", ")))
	}
	t.Flush()
	for _, s := range states {
		for _, p := range s.Problems {
			w.say("%s: %s", s.Name, p)
		}
	}
}

// look finds out how the witness of a site is.
func (s *site) look(ctx context.Context) state {
	st := state{Name: s.name(), Endpoint: s.endpoint(), Problems: []string{}, Hosts: []host{}}
	bad := func(err error) {
		if err != nil {
			st.Problems = append(st.Problems, err.Error())
		}
	}
	cert, err := s.certificate()
	if bad(err); err == nil {
		st.CertificateEnd = &cert.Leaf.NotAfter
		bad(s.ending(cert))
		bad(s.ask(ctx, cert, &st))
	}
	all, err := s.backups()
	bad(err)
	if len(all) > 0 {
		st.LastBackup = &all[0].at
	}
	left, err := free(s.dir)
	bad(err)
	bad(s.full(left))
	st.Healthy = len(st.Problems) == 0
	return st
}

// ask asks etcd as any client would. Its own certificate is one of a client, too.
func (s *site) ask(ctx context.Context, cert tls.Certificate, st *state) error {
	ca, err := os.ReadFile(s.ca())
	if err != nil {
		return err
	}
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(ca)
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	here := "https://" + net.JoinHostPort(listenOn(s.Address), strconv.Itoa(s.Port))
	c, err := clientv3.New(clientv3.Config{
		Endpoints: []string{here}, Context: ctx, Logger: zap.NewNop(),
		TLS: &tls.Config{Certificates: []tls.Certificate{cert}, RootCAs: pool, ServerName: s.Address, MinVersion: tls.VersionTLS13},
	})
	if err != nil {
		return err
	}
	defer c.Close()
	now, err := c.Status(ctx, here)
	if err != nil {
		return fmt.Errorf("etcd does not answer: %w. See journalctl -u %s. %s", err, s.unit(), s.restoreAdvice())
	}
	st.Size = now.DbSize
	for _, problem := range now.Errors {
		st.Problems = append(st.Problems, "etcd: "+problem)
	}
	// A linearizable read needs all of etcd, but the disk.
	keys, err := c.Get(ctx, "/", clientv3.WithPrefix(), clientv3.WithKeysOnly(), clientv3.WithLimit(maxKeys))
	if err != nil {
		return fmt.Errorf("etcd does not answer: %w. See journalctl -u %s. %s", err, s.unit(), s.restoreAdvice())
	}
	var names []string
	for _, kv := range keys.Kvs {
		names = append(names, string(kv.Key))
	}
	st.Hosts = hostsOf(names)
	return nil
}

// maxKeys is more than many hosts have.
const maxKeys = 10000

// hostsOf finds the hosts in the keys PREFIX/nodes/HOST and PREFIX/alive/HOST, of which the second
// one disappears when the host is lost.
func hostsOf(keys []string) []host {
	all := []host{}
	for _, key := range keys {
		if path.Base(path.Dir(key)) == "nodes" && strings.Count(key, "/") > 2 && !strings.Contains(key, "/views/") {
			prefix := path.Dir(path.Dir(key))
			all = append(all, host{path.Base(key), slices.Contains(keys, prefix+"/alive/"+path.Base(key))})
		}
	}
	return all
}
