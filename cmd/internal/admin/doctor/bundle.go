package doctor

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/config/policy"
	"colod/coordinator/health/timeline"
	"colod/internal/util/lazyre"
)

// This file packs what a bug report needs into one JSON file, which its sender can read first. It
// takes nothing that a VM has sent or shown: no reports, consoles or crash files. It takes no log
// either, because nothing bounds what other programs write there.

const hidden = "(hidden)"

// bundle is the file's content.
type bundle struct {
	Made     time.Time       `json:"made"`
	Findings []Finding       `json:"findings"`
	Overview *api.Overview   `json:"overview,omitempty"`
	Cluster  json.RawMessage `json:"cluster,omitempty"`
	Events   json.RawMessage `json:"events,omitempty"`
	VMs      []bundledVM     `json:"vms,omitempty"`
	Missing  []string        `json:"missing,omitempty"` // what could not be fetched, and why
}

// bundledVM is what one host knows of one VM.
type bundledVM struct {
	VM       string            `json:"vm"`
	Host     string            `json:"host"`
	Settings map[string]string `json:"settings"`
	Causes   map[string]uint64 `json:"causes"` // of divergences
}

// WriteBundle makes the file path from findings, and from what the daemon at socket knows of all
// hosts. A host that does not answer is no error, because that may be the bug. It returns what the
// file lacks.
func WriteBundle(ctx context.Context, path, socket string, findings []Finding) (missing []string, err error) {
	b := collectBundle(ctx, socket)
	b.Findings = findings
	text, err := json.Marshal(b)
	if err != nil {
		return nil, fmt.Errorf("make the bundle: %w", err)
	}
	var tree any
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber() // a float64 would round the IDs
	if err = decoder.Decode(&tree); err == nil {
		text, err = json.MarshalIndent(hideValues(policy.HideArguments(tree)), "", " ")
	}
	if err != nil {
		return nil, fmt.Errorf("make the bundle: %w", err)
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, fmt.Errorf("write the bundle: %w", err)
	}
	_, err = f.Write(append(text, '\n'))
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, errors.Join(fmt.Errorf("write the bundle: %w", err), os.Remove(path))
	}
	return b.Missing, nil
}

func collectBundle(ctx context.Context, socket string) *bundle {
	b, d := &bundle{Made: time.Now()}, client.Socket(socket)
	isThere := func(what string, err error) bool {
		if err != nil {
			b.Missing = append(b.Missing, what+": "+err.Error())
		}
		return err == nil
	}
	var err error
	if b.Overview, err = d.FetchOverview(ctx); !isThere("the site", err) {
		return b
	}
	isThere("the hosts' hardware", fetchJSON(ctx, socket, "/v1/cluster", &b.Cluster))
	isThere("the events", fetchJSON(ctx, socket, timeline.Route, &b.Events))
	for _, h := range b.Overview.Hosts {
		if !h.Up || h.Problem != "" {
			b.Missing = append(b.Missing, "host "+h.Name+": it does not answer")
			continue
		}
		for i := range b.Overview.Guests {
			// A host that has no part in the VM answers with empty details.
			name, details := b.Overview.Guests[i].Status.Pair, new(api.GuestDetails)
			route := "/v1/overview/" + url.PathEscape(name) + "/details?optional=true&node=" + url.QueryEscape(h.Name)
			if isThere("VM "+name+" on host "+h.Name, fetchJSON(ctx, socket, route, details)) && len(details.Settings) > 0 {
				b.VMs = append(b.VMs, bundledVM{name, h.Name, hideFreeText(details.Settings), details.Causes})
			}
		}
	}
	return b
}

func fetchJSON(ctx context.Context, socket, route string, v any) error {
	ctx, cancel := context.WithTimeout(ctx, client.AnswerTimeout)
	defer cancel()
	resp, err := api.NewClient(socket).Open(ctx, http.MethodGet, route, nil)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	return json.NewDecoder(resp.Body).Decode(v)
}

// oneWord matches a number, a size, a duration, a choice or a name.
var oneWord = lazyre.New(`^[\w.-]{0,32}$`)

// hideFreeText hides the settings that could hold a password: lists, paths and other texts. The
// kernel's command line and the description are free text even if they are one word.
func hideFreeText(settings map[string]string) map[string]string {
	for key, value := range settings {
		if !oneWord().MatchString(value) || (key == "vm.append" || key == "description") && value != "" {
			settings[key] = hidden
		}
	}
	return settings
}

// hideValues cuts each text in a JSON value after its first equals sign. Events, pending settings
// and QEMU's errors quote settings as KEY=VALUE, also those that have been changed since.
func hideValues(tree any) any {
	switch v := tree.(type) {
	case string:
		if before, _, has := strings.Cut(v, "="); has {
			return before + "=" + hidden
		}
	case []any:
		for i := range v {
			v[i] = hideValues(v[i])
		}
	case map[string]any:
		for key := range v {
			v[key] = hideValues(v[key])
		}
	}
	return tree
}
