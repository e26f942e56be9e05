package cloudinit

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v3"

	"colod/internal/util/usertext"
)

// This file reads the user's user-data as cloud-init will. User-data consists of parts, such as a
// cloud-config or a script. Several parts come in an archive, or in a MIME message (mime.go). A
// text is a part that knows its line numbers (yaml.go).

const (
	// maxUnpacked bounds the bytes of all compressed and archived parts together.
	maxUnpacked = 4 << 20
	// maxDepth bounds how far MIME messages lie within each other.
	maxDepth = 8
)

// The types of cloud-init's parts.
const (
	typeConfig   = "text/cloud-config"
	typeArchive  = "text/cloud-config-archive"
	typePatch    = "text/cloud-config-jsonp"
	typeScript   = "text/x-shellscript"
	typeBoothook = "text/cloud-boothook"
	typeInclude  = "text/x-include-url"
	typeHandler  = "text/part-handler"
	typeTemplate = "text/jinja2"
)

// firstLines are the beginnings by which cloud-init tells the type of a part, longer ones first.
var firstLines = []struct{ mark, kind string }{
	{"#cloud-config-archive", typeArchive}, {"#cloud-config-jsonp", typePatch}, {"#cloud-config", typeConfig},
	{"#cloud-boothook", typeBoothook}, {"#!", typeScript}, {"#include", typeInclude},
	{"#part-handler", typeHandler}, {"## template: jinja", typeTemplate},
}

// detectType returns the type of a part by its first line, or "".
func detectType(body string) string {
	body = strings.TrimSpace(body)
	body = strings.ToLower(body[:min(len(body), 32)])
	for _, first := range firstLines {
		if strings.HasPrefix(body, first.mark) {
			return first.kind
		}
	}
	return ""
}

// userData is what colod knows of the user-data, as far as it has read it.
type userData struct {
	config fields // of all parts; a later part replaces a whole key
	// isIncomplete says that config may be wrong, because the VM fetches or computes some of it.
	isIncomplete bool
	hasPrograms  bool // that run in the VM, and may change its users
	hasHandler   bool // which may take parts of any type
	unpacked     int  // bytes
}

// readUserData returns the text for the CD and what it configures. It refuses user-data of which
// cloud-init would drop a part, because the VM reports that only in its own log.
func readUserData(data []byte) (_ []byte, u *userData, err error) {
	u = &userData{config: fields{}}
	if bytes.HasPrefix(data, []byte("\x1f\x8b")) {
		if data, err = u.decompress(data); err != nil {
			return nil, nil, err
		}
	}
	if data, err = usertext.Decode(data); err != nil {
		return nil, nil, err
	}
	t := text{body: string(data)}
	if strings.Contains(strings.ToLower(t.body[:min(len(t.body), 4096)]), "mime-version:") {
		return data, u, u.readMessage(t, 0)
	}
	if headers, _ := splitMessage(t); headers.Get("Content-Type") != "" {
		return nil, nil, t.errorAt(1, "cloud-init would ignore this message; add the header MIME-Version: 1.0")
	}
	return data, u, u.readPart(t, detectType(t.body))
}

func (u *userData) decompress(data []byte) ([]byte, error) {
	r, err := gzip.NewReader(bytes.NewReader(data))
	if err == nil {
		data, err = io.ReadAll(io.LimitReader(r, maxUnpacked+1))
	}
	if err != nil {
		return nil, fmt.Errorf("it cannot be unpacked (%w); compress it again", err)
	}
	return data, u.countUnpacked(len(data))
}

func (u *userData) countUnpacked(size int) error {
	if u.unpacked += size; u.unpacked > maxUnpacked {
		return fmt.Errorf("unpacked, it has more than %d bytes; let the VM download large files", maxUnpacked)
	}
	return nil
}

// findFirstLine returns the number of the first line that is not blank.
func (t text) findFirstLine() int {
	return t.findLine(len(t.body) - len(strings.TrimLeftFunc(t.body, unicode.IsSpace)))
}

// readPart reads a part of the given type, which is "" for an unknown first line.
func (u *userData) readPart(t text, kind string) error {
	if strings.TrimSpace(t.body) == "" {
		return nil
	}
	switch kind {
	case typeConfig:
		return u.readConfig(t)
	case typeArchive:
		return u.readArchive(t)
	case typeTemplate:
		return u.readTemplate(t)
	case typePatch:
		u.isIncomplete = true
		patch := strings.TrimPrefix(strings.TrimSpace(t.body), "#cloud-config-jsonp")
		if err := json.Unmarshal([]byte(patch), new([]any)); err != nil {
			return t.errorAt(t.findFirstLine(), "cloud-init would drop this patch (%v); write a list in JSON", err)
		}
	case typeInclude, "text/x-include-once-url":
		u.isIncomplete = true
	case typeHandler:
		u.hasHandler, u.isIncomplete = true, true
	case typeBoothook: // it runs before the users are made, and may write configuration
		u.isIncomplete = true
	case typeScript, typeScript + "-per-boot", typeScript + "-per-instance", typeScript + "-per-once":
		u.hasPrograms = true
	case "":
		return t.errorAt(t.findFirstLine(), "cloud-init would ignore what begins so; begin with the line #cloud-config, or with #! for a script")
	default:
		if !u.hasHandler {
			return t.errorAt(1, "cloud-init would ignore a part of the type %s; use %s or %s", kind, typeConfig, typeScript)
		}
	}
	return nil
}

func (u *userData) readConfig(t text) error {
	root, err := parseYAML(t)
	if err != nil || root == nil {
		return err
	}
	if root.Kind != yaml.MappingNode {
		return t.errorAt(root.Line, "cloud-init needs keys with values here, such as packages: [nginx]")
	}
	config := readFields(root)
	if err := refuseNetwork(t, config); err != nil {
		return err
	}
	hasOwnMerging := config.has("merge_how") || config.has("merge_type")
	u.isIncomplete = u.isIncomplete || hasOwnMerging && len(u.config) > 0 || config.has("cloud_init_modules")
	maps.Copy(u.config, config)
	return nil
}

// refuseNetwork refuses network settings: cloud-init has set the network up before it reads them.
func refuseNetwork(t text, config fields) error {
	for _, key := range []string{"network", "ethernets"} {
		if config.has(key) {
			return t.errorAt(config[key].line, "cloud-init takes no network settings from user-data; use --network-config FILE or --address")
		}
	}
	return nil
}

// readArchive reads a list whose items are texts, or mappings with a content and a type.
func (u *userData) readArchive(t text) error {
	root, err := parseYAML(t)
	if err != nil || root == nil {
		return err
	}
	if root.Kind != yaml.SequenceNode {
		return t.errorAt(root.Line, "cloud-init needs a list of parts here, each as in - content: TEXT")
	}
	for _, item := range listItems(root) {
		entry := readFields(item)
		content := cmp.Or(entry["content"].value, item)
		if content.Tag == "!!binary" {
			u.isIncomplete = true
			continue
		}
		if content.Tag != "!!str" {
			return t.errorAt(content.Line, "cloud-init needs a text as the content of a part; write content: | and indent the text below it")
		}
		if err := u.countUnpacked(len(content.Value)); err != nil {
			return err
		}
		part := t.decodePart(content.Line, content.Value)
		if content.Style == yaml.LiteralStyle {
			part = t.cutPart(content.Line+1, content.Value)
		}
		kind := cmp.Or(strings.ToLower(entry.readText("type")), detectType(part.body), typeConfig)
		if slices.Contains([]string{typeArchive, typeInclude, "text/x-include-once-url"}, kind) {
			return t.errorAt(item.Line, "cloud-init would ignore an include or an archive within an archive; use a MIME message")
		}
		if err := u.readPart(part, kind); err != nil {
			return err
		}
	}
	return nil
}
