package notify

import (
	"encoding/json"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"colod/coordinator/health/alerts"
)

// This file formats a message for the service behind a webhook: Slack, Discord, Teams, ntfy or
// Gotify. Any other address gets colod's own JSON.

// How long a message may be for each service, by its documentation. colod counts bytes, which are
// never fewer than characters.
const (
	discordLimit = 2000  // characters of content
	ntfyLimit    = 4096  // bytes; a longer body becomes an attachment, or is refused
	slackLimit   = 4000  // characters; a longer text may be split
	teamsLimit   = 20000 // bytes of the card's lines; the whole message may have about 28 KB
)

const cutNote = "\n[shortened; colod status has the rest]"

type object = map[string]any

// detectService recognises a service by the host in its URL. In doubt the address gets colod's own
// JSON, which somebody's program may read.
func detectService(u *url.URL, own http.Header) string {
	host := strings.ToLower(u.Hostname())
	within := func(domains ...string) bool {
		return slices.ContainsFunc(domains, func(d string) bool { return host == d || strings.HasSuffix(host, "."+d) })
	}
	switch {
	case within("discord.com", "discordapp.com"):
		if strings.HasSuffix(u.Path, "/slack") {
			return "slack"
		}
		return "discord"
	case host == "hooks.slack.com" && strings.HasPrefix(u.Path, "/services/"):
		return "slack"
	case within("logic.azure.com", "api.powerplatform.com", "api.powerautomate.com", "flow.microsoft.com"):
		return "teams"
	case strings.HasPrefix(host, "ntfy.") && !usesTemplate(u, own):
		return "ntfy"
	case strings.HasPrefix(host, "gotify.") && strings.HasSuffix(u.Path, "/message"):
		return "gotify"
	}
	return "json"
}

// usesTemplate reports whether ntfy is asked to make its message of the JSON.
func usesTemplate(u *url.URL, own http.Header) bool {
	return slices.ContainsFunc([]string{"x-template", "template", "tpl"}, func(name string) bool { return u.Query().Has(name) || own.Get(name) != "" })
}

// encode makes the body and headers of a request. Names and reasons stay text in each service:
// they mention nobody, and make no links.
func encode(service string, u *url.URL, own http.Header, m Message) ([]byte, http.Header, error) {
	detected := service == "" || service == "auto"
	if detected {
		service = detectService(u, own)
	}
	header := http.Header{"Content-Type": {"application/json"}}
	var body any = m
	switch service {
	case "slack":
		body = object{"text": cutEscaped(m.headedText(), slackEscapes, slackLimit), "mrkdwn": false}
	case "discord":
		const suppressEmbeds = 1 << 2
		body = object{"content": cutEscaped(m.headedText(), markdownEscapes, discordLimit), "allowed_mentions": object{"parse": []string{}}, "flags": suppressEmbeds}
	case "teams":
		card := teamsMessage{Type: "message", Attachments: []object{teamsCard(m)}}
		if detected { // a custom flow has the same kind of address, and reads colod's JSON
			card.Message = &m
		}
		body = card
	case "gotify":
		body = object{"title": m.Subject, "message": m.Text, "priority": pick(m.urgent(), 8, 5)}
	case "ntfy":
		header.Set("Content-Type", "text/plain; charset=utf-8")
		header.Set("Title", mime.BEncoding.Encode("utf-8", m.Subject))
		header.Set("Priority", pick(m.urgent(), "high", "default"))
		return []byte(cutBytes(m.Text, ntfyLimit-1, cutNote)), header, nil
	}
	b, err := json.Marshal(body)
	return b, header, err
}

type teamsMessage struct {
	*Message
	Type        string   `json:"type"`
	Attachments []object `json:"attachments"`
}

// teamsCard has a block for each line. Unlike a TextBlock, a TextRun is not read as Markdown.
func teamsCard(m Message) object {
	var blocks []object
	size, spacing := 0, "None"
	for line := range strings.SplitSeq(m.headedText(), "\n") {
		if line == "" {
			spacing = "Medium"
			continue
		}
		quoted, _ := json.Marshal(line) // a string has no error
		size += len(quoted) + 120       // with its block
		if size > teamsLimit {
			line = strings.TrimSpace(cutNote)
		}
		run := object{"type": "TextRun", "text": line, "weight": pick(blocks == nil, "Bolder", "Default")}
		blocks, spacing = append(blocks, object{"type": "RichTextBlock", "spacing": spacing, "inlines": []object{run}}), "None"
		if size > teamsLimit {
			break
		}
	}
	return object{"contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": nil, "content": object{
		"$schema": "http://adaptivecards.io/schemas/adaptive-card.json", "type": "AdaptiveCard", "version": "1.2", "body": blocks,
	}}
}

func pick[T any](condition bool, yes, no T) T {
	if condition {
		return yes
	}
	return no
}

// headedText begins with the subject, for services that have no field for it.
func (m *Message) headedText() string {
	if first, _, _ := strings.Cut(m.Text, "\n"); m.Subject == "colod: "+first {
		return "colod: " + m.Text
	}
	return m.Subject + "\n\n" + m.Text
}

// urgent reports whether clients are without service, or soon may be.
func (m *Message) urgent() bool {
	return slices.ContainsFunc(m.Events, func(e Event) bool { return e.Condition == NotServed }) ||
		slices.ContainsFunc(m.Alerts, func(a Alert) bool { return a.Severity == alerts.Critical && !a.Resolved })
}

var (
	slackEscapes    = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;")
	markdownEscapes = strings.NewReplacer(`\`, `\\`, "*", `\*`, "_", `\_`, "~", `\~`, "`", "\\`", "|", `\|`, "[", `\[`, "<", `\<`)
)

// cutEscaped escapes text, and shortens it to limit bytes between two characters of the original.
func cutEscaped(text string, escapes *strings.Replacer, limit int) string {
	if all := escapes.Replace(text); len(all) <= limit {
		return all
	}
	var b strings.Builder
	for _, r := range text {
		next := escapes.Replace(string(r))
		if b.Len()+len(next)+len(cutNote) > limit {
			break
		}
		b.WriteString(next)
	}
	return b.String() + cutNote
}

// cutBytes shortens text to limit bytes, including the note at its end.
func cutBytes(text string, limit int, note string) string {
	if len(text) <= limit {
		return text
	}
	return strings.ToValidUTF8(text[:limit-len(note)], "") + note
}
