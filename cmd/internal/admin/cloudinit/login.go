package cloudinit

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"colod/internal/util/lazyre"
)

// This file predicts who can log in to a new VM with ssh, from the cloud-config in its user-data
// (userdata.go). fields are the values of a YAML mapping by their keys (nodes.go), and computed
// stands for a value that a template fills in only inside the VM (template.go).

// LoginKind says how much colod knows of the user who can log in with ssh.
type LoginKind int

const (
	// LoginNobody means that no user gets a key or a password for ssh.
	LoginNobody LoginKind = iota
	// LoginNoKey means that the image's default user exists, but gets no key or password for ssh.
	LoginNoKey
	// LoginDefault means the image's default user, whose name only the image has.
	LoginDefault
	// LoginNamed means a user whom the user-data names.
	LoginNamed
	// LoginUnknown means that the user-data decides it in a way that colod cannot follow.
	LoginUnknown
)

// Login says who can log in to the VM with ssh.
type Login struct {
	Kind LoginKind
	User string // for LoginNamed
}

// account is a user whom cloud-init makes.
type account struct {
	name     string // empty for the image's default user
	settings fields
}

// listAccounts follows cloud-init's distros/ug_util.py. An image's own list has only "default".
// standard is the default user, or nil if the user-data leaves that one out.
func listAccounts(config fields) (standard *account, others []account) {
	user := config.readMapping("user")
	system := config.readMapping("system_info").readMapping("default_user")
	hasDefault := !config.has("users") || len(user) > 0 || config.readText("user") != ""
	settings := []fields{user, system}
	add := func(name string, own fields) {
		if name = strings.TrimSpace(name); name == "default" {
			hasDefault, settings = true, append(settings, own)
		} else if name != "" {
			others = append(others, account{name, own})
		}
	}
	if users := config.readMapping("users"); len(users) > 0 { // a deprecated form
		for _, name := range users.listKeys() {
			if isKind(users[name].value, yaml.MappingNode) || users.isTrue(name) {
				add(name, users.readMapping(name))
			}
		}
	} else {
		for _, item := range listItems(config["users"].value) {
			if own := readFields(item); len(own) > 0 {
				add(cmp.Or(own.readText("name"), "default"), own)
				continue
			}
			for _, names := range listItems(item) {
				for name := range strings.SplitSeq(names.Value, ",") {
					add(name, nil)
				}
			}
		}
	}
	if !hasDefault {
		return nil, others
	}
	standard = &account{name: cmp.Or(config.readText("user"), user.readText("name"), system.readText("name")), settings: fields{}}
	for _, own := range slices.Backward(settings) {
		maps.Copy(standard.settings, own)
	}
	return standard, others
}

// listAuthorizedKeys returns the keys that a user's settings or the top level list.
func listAuthorizedKeys(settings fields) []*yaml.Node {
	return listItems(cmp.Or(settings["ssh_authorized_keys"].value, settings["ssh-authorized-keys"].value))
}

func (a account) hasKey() bool {
	return len(listAuthorizedKeys(a.settings)) > 0 || a.settings.has("ssh_import_id") || a.settings.has("ssh-import-id")
}

func (a account) hasKeyOf(key publicKey) bool {
	return slices.ContainsFunc(listAuthorizedKeys(a.settings), func(n *yaml.Node) bool { return strings.Contains(n.Value, key.data) })
}

// userName matches names that can be printed as a part of a command.
var userName = lazyre.New(`^[A-Za-z_][\w.-]{0,31}$`)

func (a account) describeLogin() Login {
	switch {
	case a.name == "":
		return Login{Kind: LoginDefault}
	case !userName().MatchString(a.name) || strings.Contains(a.name, computed):
		return Login{Kind: LoginUnknown}
	}
	return Login{Kind: LoginNamed, User: a.name}
}

// findLogin returns who can log in. It refuses keys of --ssh-key that nobody would get.
func (u *userData) findLogin(keys []publicKey) (Login, error) {
	standard, others := listAccounts(u.config)
	if u.isIncomplete || slices.ContainsFunc(others, func(a account) bool { return a.name == computed && a.settings == nil }) {
		return Login{Kind: LoginUnknown}, nil
	}
	who := u.findOwnLogin(standard, others)
	if len(keys) > 0 {
		owner, err := u.findOwner(keys, standard, others)
		if err != nil {
			return Login{}, err
		}
		who = owner.describeLogin()
	}
	hasCommands := u.config.has("runcmd") || u.config.has("bootcmd") || u.config.has("write_files")
	isShut := who.Kind == LoginNobody || who.Kind == LoginNoKey
	if u.hasPrograms && who.Kind != LoginNamed || isShut && (hasCommands || u.config.isTrue("ssh_pwauth")) {
		return Login{Kind: LoginUnknown}, nil
	}
	return who, nil
}

// findOwner returns the user who gets the keys of --ssh-key. cloud-init gives them to the default
// user and to root, who may use them only with disable_root: false.
func (u *userData) findOwner(keys []publicKey, standard *account, others []account) (account, error) {
	isAllowed := !u.config.isFalse("allow_public_ssh_keys")
	switch {
	case isAllowed && standard != nil:
		return *standard, nil
	case isAllowed && u.config.isFalse("disable_root"):
		return account{name: "root"}, nil
	}
	for _, a := range others {
		if !slices.ContainsFunc(keys, func(key publicKey) bool { return !a.hasKeyOf(key) }) {
			return a, nil
		}
	}
	if !isAllowed {
		return account{}, errors.New("allow_public_ssh_keys is false, so nobody would get the key of --ssh-key; delete that line, or leave out --ssh-key")
	}
	return account{}, errors.New("its users lack default, the only user who gets the key of --ssh-key; add the item - default to users, " +
		"or put the key into a user's ssh_authorized_keys and leave out --ssh-key")
}

// findOwnLogin returns the first user to whom the user-data itself gives a key or a password.
func (u *userData) findOwnLogin(standard *account, others []account) Login {
	hasKeys := len(listItems(u.config["ssh_authorized_keys"].value)) > 0
	hasPassword := u.config.has("password") && u.config.isTrue("ssh_pwauth")
	if standard != nil && (hasKeys || hasPassword || standard.hasKey() || u.config.has("ssh_import_id")) {
		return standard.describeLogin()
	}
	for _, a := range others {
		if a.hasKey() && (a.name != "root" || u.config.isFalse("disable_root")) {
			return a.describeLogin()
		}
	}
	switch {
	case hasKeys && u.config.isFalse("disable_root"):
		return Login{Kind: LoginNamed, User: "root"}
	case slices.ContainsFunc(others, account.hasKey): // root, whom the image may let in
		return Login{Kind: LoginUnknown}
	case standard != nil && standard.name == "" && len(others) == 0:
		return Login{Kind: LoginNoKey}
	}
	return Login{Kind: LoginNobody}
}
