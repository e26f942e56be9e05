package config

import (
	"cmp"
	"fmt"
	"path/filepath"
)

// API configures how people and programs reach the daemon.
type API struct {
	Socket   string `yaml:"socket" default:"" doc:"Path of the unix socket of the HTTP API; empty means api.sock in run_dir. Everyone who can open it may do everything."`
	Listen   string `yaml:"listen" default:"" doc:"Address and port for API, web page and metrics over TLS; empty means off. Clients need a certificate or a token."`
	Cert     string `yaml:"cert" default:"" doc:"Certificate shown there; empty means tls.cert."`
	Key      string `yaml:"key" default:"" doc:"Its private key; empty means tls.key."`
	ClientCA string `yaml:"client_ca" default:"" doc:"Certificate of the authority that signed the clients' certificates (made by colod cert client); empty means tls.ca."`
	Tokens   string `yaml:"tokens" default:"" doc:"File with one line per token, made by colod access create --print-only; empty means no such file. colod reads it again when it changes. Tokens that colod access create makes without that flag are valid without this file."`
}

// api checks the API's keys.
func (ck checker) api(a *API) {
	// The path of a unix socket has at most 107 bytes (unix(7)).
	if s := a.Socket; s != "" && (!filepath.IsAbs(s) || len(s) > 107) {
		ck.bad("api.socket", fmt.Sprintf("%q is not an absolute path of at most 107 characters", s), "write such a path or leave the key out")
	}
	if a.Listen != "" {
		ck.address("api.listen", a.Listen)
	} else {
		for _, f := range []struct{ key, path string }{{"cert", a.Cert}, {"key", a.Key}, {"client_ca", a.ClientCA}, {"tokens", a.Tokens}} {
			if f.path != "" {
				ck.bad("api."+f.key, "it is for api.listen, which is not given", "add api.listen or leave the key out")
			}
		}
	}
	if (a.Cert == "") != (a.Key == "") {
		ck.bad("api.cert", "certificate and key belong together", "give api.cert and api.key, or neither")
	}
}

// complete fills in the values that follow from other keys. c.TLS must be complete already.
func (a *API) complete(c *Config) {
	if a.Socket == "" {
		a.Socket = filepath.Join(c.RunDir, "api.sock")
	}
	if a.Cert == "" {
		a.Cert, a.Key = c.TLS.Cert, c.TLS.Key
	}
	a.ClientCA = cmp.Or(a.ClientCA, c.TLS.CA)
	absolute(filepath.Dir(c.File), &a.Cert, &a.Key, &a.ClientCA, &a.Tokens)
}
