package config

import (
	"reflect"
	"strings"
	"testing"
)

// walkKeys calls visit for each key with a value below a type.
func walkKeys(t reflect.Type, key string, visit func(key string, sf reflect.StructField)) {
	for _, f := range fieldsOf(t) {
		if below := inner(f.sf.Type); below != nil {
			walkKeys(below, join(key, f.name), visit)
		} else {
			visit(join(key, f.name), f.sf)
		}
	}
}

// listSpellings returns what people type for a key, each with the spelling that colod stores.
// "" stands for a refusal.
func listSpellings(sf reflect.StructField) map[string]string {
	all := map[string]string{}
	switch {
	case sf.Type == durationType:
		all = map[string]string{"100 ms": "100ms", "5min": "5m", "7d": "168h", "1h30m": "1h30m", "30": "", "1,5h": "", "5M": ""}
	case sf.Type == sizeType, sf.Type == roomType:
		all = map[string]string{"8GB": "8G", "8 GiB": "8G", "8g": "8G", "1.5G": "1536M", "0": "0M", "4096": "", "1,5G": "", "100Mb": "", "+10G": ""}
	case sf.Type == vlansType:
		all = map[string]string{"10": "10", "10,20-29": "[10, 20-29]", "10, 5 Untagged": "[10, 5 untagged]", "10,10": ""}
	case sf.Type.Kind() == reflect.Bool:
		all = map[string]string{"On": "true", "yes": "true", "TRUE": "true", "1": "true", "OFF": "false", "No": "false", "maybe": ""}
	case sf.Type.Kind() == reflect.Int:
		most := sf.Tag.Get("max")
		all = map[string]string{most: most, most + "0": "", "-1": "", "1.5": "", "1,000": "", "ten": ""}
	case sf.Tag.Get("enum") != "":
		for word := range strings.SplitSeq(sf.Tag.Get("enum"), ",") {
			all[strings.ToUpper(word)], all[word+"x"] = word, ""
		}
	case sf.Type == reflect.TypeFor[[]string]() && sf.Tag.Get("list") != "verbatim":
		all = map[string]string{"/a": `["/a"]`, "/a,/b": `["/a","/b"]`, "/a, /b": `["/a","/b"]`}
	}
	switch sf.Tag.Get("unit") {
	case "%":
		all["25%"], all["25 %"], all["0"], all["0.1"], all["101%"], all["%"] = "25", "25", "", "", "", ""
	case "/s":
		all["50 MB/s"] = "50M"
	}
	return all
}

// TestSpellings: all keys of a kind read the same spellings, in colod set and in a file.
func TestSpellings(t *testing.T) {
	walkKeys(reflect.TypeFor[Config](), "", func(key string, sf reflect.StructField) {
		file := reflect.StructOf([]reflect.StructField{{Name: "Key", Type: sf.Type, Tag: sf.Tag}})
		for text, want := range listSpellings(sf) {
			set := reflect.New(sf.Type).Elem()
			if err := readValue(set, sf, text); (err != nil) != (want == "") || err == nil && formatValue(set) != want {
				t.Errorf("%s=%s: %s, %v; want %q", key, text, formatValue(set), err, want)
			}
			read := reflect.New(file)
			d := decode("", []byte(sf.Tag.Get("yaml")+": "+text+"\n"), read.Interface())
			if got := formatValue(read.Elem().Field(0)); (len(d.problems) > 0) != (want == "") || want != "" && got != want {
				t.Errorf("%s: %s in a file: %s, %v; want %q", key, text, got, d.problems, want)
			}
		}
	})
}

// TestCommasThatBelongToAnItem: these values have one item.
func TestCommasThatBelongToAnItem(t *testing.T) {
	for key, text := range map[string]string{"vm.args": "virtio-rng-pci,max-bytes=1", "cdroms": "/iso/Windows 11, German.iso"} {
		p := &Pair{}
		if err := p.SetValue(key, text); err != nil || p.ListValues()[key] != `["`+text+`"]` {
			t.Errorf("%s: %s, %v", key, p.ListValues()[key], err)
		}
	}
}

func TestHints(t *testing.T) {
	var keys []string
	for key := range (&Pair{Disks: make([]Disk, 1)}).ListValues() {
		keys = append(keys, key)
	}
	for word, want := range map[string]string{
		"cores": "smp?", "cpus": "smp?", "vCPUs": "smp?", "sockets": "smp?", "vm.cores": "smp?", "RAM": "memory?", "mem": "memory?", "bios": "firmware?",
		"onboot": "starts again", "net0": "bridge, mac", "scsi1": "colod disk add", "ide2": "cdroms", "cdrom": "cdroms?", "memroy": "memory?",
	} {
		if key, err := FindKey(word, keys); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %s, %v; want %q", word, key, err, want)
		}
	}
	for word, want := range map[string]string{"Memory": "vm.memory", "max-pause": "checkpoint.max_pause"} {
		if key, err := FindKey(word, keys); key != want {
			t.Errorf("%s: %s, %v", word, key, err)
		}
	}
	if d := decode("", []byte("cores: 2\nmemory: 1G\n"), &VM{}); len(d.problems) != 1 || d.problems[0].Cure != "did you mean smp?" {
		t.Errorf("in a file: %v", d.problems)
	}
	for word, key := range map[string]string{"cores": "smp", "ram": "memory", "memory": "memory", "bios": "firmware"} {
		if d := decode("", []byte(word+": 2\n"), &Pair{}); len(d.problems) == 0 || d.problems[0].Cure != "write "+key+" below vm" {
			t.Errorf("%s in a VM's entry: %v", word, d.problems)
		}
	}
	known := map[string]bool{}
	walkKeys(reflect.TypeFor[Config](), "", func(_ string, sf reflect.StructField) { known[sf.Tag.Get("yaml")] = true })
	for word, key := range usualNames {
		if !known[key] {
			t.Errorf("%s leads to %s, which is no key", word, key)
		}
	}
}
