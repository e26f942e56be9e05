package cli

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"colod/cmd/internal/admin/cloudinit"
)

// describeAccess says how to reach the new VM.
func (o *createOptions) describeAccess(cloud *cloudinit.Seed) string {
	if o.image == "" {
		return fmt.Sprintf("Install its system with colod vnc %s, or on the web page. Afterwards, colod set %[1]s cdroms= --restart ejects the CD.", o.Name)
	}
	console := fmt.Sprintf("colod console %s opens its console.", o.Name)
	if cloud == nil {
		return "It has no key from you, which a cloud image needs (--ssh-key). " + console
	}
	user, aboutUser := "USER", ""
	switch guess := guessDefaultUser(o.image); {
	case cloud.Login.Kind == cloudinit.LoginNamed:
		user = cloud.Login.User
	case cloud.Login.Kind == cloudinit.LoginUnknown:
		aboutUser = "\nUSER depends on your user-data. Unless that changes it, it is the image's default user."
	case guess == "":
		aboutUser = "\nUSER is the image's default user, whom its publisher names."
	default:
		user, aboutUser = guess, "\nThe user's name is a guess from the name of the image's file."
	}
	address, lead := "ADDRESS", fmt.Sprintf("When it has booted, colod show %s has its address. Log in", o.Name)
	if cloud.LoginAddress.IsValid() {
		address, lead = cloud.LoginAddress.String(), "When it has booted, log in"
	}
	switch cloud.Login.Kind {
	case cloudinit.LoginNobody:
		return "Your user-data gives no user a key or a password for ssh. " + console
	case cloudinit.LoginNoKey:
		return fmt.Sprintf("It has no key from you (--ssh-key), so a cloud image refuses ssh %s@%s. %s", user, address, console)
	}
	return fmt.Sprintf("%s with ssh %s@%s%s", lead, user, address, aboutUser)
}

// guessDefaultUser returns the default user of a distribution's cloud images, if the first word of
// the file's name is that distribution.
func guessDefaultUser(image string) string {
	name := strings.ToLower(filepath.Base(image))
	for _, variant := range []string{"generic_", "nocloud_"} { // as Alpine names its images
		name = strings.TrimPrefix(name, variant)
	}
	if end := strings.IndexFunc(name, func(r rune) bool { return !unicode.IsLetter(r) }); end >= 0 {
		name = name[:end]
	}
	if slices.Contains([]string{"debian", "ubuntu", "fedora", "almalinux", "rocky", "alpine", "arch"}, name) {
		return name
	}
	return ""
}
