package policy

import (
	"encoding/json"
	"testing"

	"colod/internal/test/must"
)

func TestHideArguments(t *testing.T) {
	for text, want := range map[string]string{
		`["vm.memory=1G","vm.append=root secret"]`:               `["vm.memory=1G","vm.append=(hidden)"]`,
		`"f.yaml: pairs[0].vm.args[2]: -drive secret"`:           `"f.yaml: pairs[0].vm.args[2]: (hidden)"`,
		`"QEMU reported: qemu: -name my secret: invalid"`:        `"QEMU reported: qemu: -name (hidden)"`,
		`"a warning; --smbios type=11,value=secret: invalid"`:    `"a warning; --smbios (hidden)"`,
		`{"key":"vm.append","value":"secret"}`:                   `{"key":"vm.append","value":"(hidden)"}`,
		`{"key":"vm.args","values":{"a":"secret"}}`:              `{"key":"vm.args","values":{"a":"(hidden)"}}`,
		`{"key":"vm.memory","value":"1G"}`:                       "",
		`"remove it from vm.args, or wait: --force is for that"`: "",
	} {
		if MayQuoteArguments([]byte(text)) != (want != "") {
			t.Errorf("%s: MayQuoteArguments is wrong", text)
		}
		var tree any
		must.OK(t, json.Unmarshal([]byte(text), &tree))
		got, err := json.Marshal(HideArguments(tree))
		if must.OK(t, err); string(got) != want && (want != "" || string(got) != text) {
			t.Errorf("%s gives %s", text, got)
		}
	}
}
