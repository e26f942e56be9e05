package notify

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"colod/coordinator/api/verdict"
	"colod/internal/util/termsafe"
)

// This file writes the subject and the text of a message about VMs. core.go defines the events and
// conditions. A verdict is the VM's state as colod status shows it, with its issues and advice.

// Message is one notification. A webhook of no known service gets it as JSON.
type Message struct {
	ID      string    `json:"id"` // the same when it is sent again
	Time    time.Time `json:"time"`
	Host    string    `json:"node"` // the host that sends the message
	Subject string    `json:"subject"`
	Text    string    `json:"text"`
	Events  []Event   `json:"events"` // none in a test, and none beside alerts
	Alerts  []Alert   `json:"alerts,omitempty"`
	left    []string  // recipients of mail who have not received it yet; nil for all
	isTest  bool      // only the operator who asked for it sees the answer
}

// page is the troubleshooting page, which has a heading for each kind of event.
const page = "/usr/share/doc/colod/docs/troubleshooting.md"

// wording is what people read of an event. The words {guest} and {node} stand for names, and {from}
// for "host NAME" or "another host".
type wording struct{ title, happened, clients, do, heading string }

var wordings = map[string]wording{
	TakenOver: {
		"{guest} now runs on host {node}",
		"Host {node} has taken over the VM {guest}. Before that, it ran on {from}.",
		"They keep their connections, and notice a short pause.",
		"If nobody has moved the VM on purpose, check {from} and its network. Do not start the VM by other means, because it is running.",
		"A VM was taken over",
	},
	Crashed: {
		"{guest} crashed",
		"The operating system of the VM {guest} crashed or hung. The VM was rebooted and runs on host {node}.",
		"Their connections broke. They can connect again.",
		"Run 'colod crashes {guest}' on host {node}, which shows the last lines of the VM's console.",
		"A VM crashed",
	},
	string(Unprotected): {
		"{guest} is unprotected",
		"The VM {guest} runs on host {node} only.",
		"They notice nothing now. If host {node} fails, the service is interrupted.",
		"Run 'colod status', which shows what is missing. Do not reboot host {node}, and do not stop the VM.",
		"A VM is unprotected",
	},
	string(Damaged): {
		"{guest} has damaged disks",
		"The VM {guest} runs on host {node}. Its disks differ from those of its copy on another host, so one of them is damaged.",
		"They notice nothing now. If host {node} fails, the service is interrupted until you choose the disks.",
		"Find the cause. If the VM's data is intact, run 'colod disk repair {guest}'.",
		"A VM has damaged disks",
	},
	string(NotServed): {
		"{guest} does not serve clients",
		"No host that this one can reach serves the VM {guest}. It last ran on host {node}.",
		"They get no answer.",
		"Remove the cause that the reason names. Run 'colod status' on the VM's hosts, and switch on those that are off. Do not use --force before you know that the VM runs nowhere.",
		"A VM does not serve clients",
	},
	string(Protected): {
		"{guest} is protected again",
		"The VM {guest} runs on host {node}, and another host has a copy that can take over.",
		"They notice nothing.",
		"Nothing.",
		"",
	},
	string(ShutDown): {
		"{guest} was shut down",
		"The VM {guest} was shut down on purpose.",
		"They get no answer.",
		"Nothing. 'colod start {guest}' starts it.",
		"",
	},
}

// booted is the wording of each event whose VM has booted after an outage.
var booted = wording{
	"{guest} was down, and has booted on host {node}",
	"The VM {guest} stopped running, and has lost the contents of its memory. It has booted from its disks.",
	"Their connections broke. They can connect again.",
	"Run 'colod events', which shows what failed. Check that the VM's services have started.",
	"A VM was down",
}

// reminderTitles replace the titles of harmful conditions that still last.
var reminderTitles = map[string]string{
	string(Unprotected): "{guest} is still unprotected",
	string(Damaged):     "{guest} still has damaged disks",
	string(NotServed):   "{guest} still does not serve clients",
}

// write makes one message of the events.
func write(host string, now time.Time, events []Event) Message {
	m := Message{ID: fmt.Sprintf("%s-%d", host, now.UnixNano()), Time: now.UTC().Truncate(time.Second), Host: host, Events: events}
	var b strings.Builder
	var titles []string
	for i := range events {
		e := &events[i]
		e.Reason = termsafe.Foreign(e.Reason)
		w := pick(e.Booted, booted, wordings[e.Event])
		from := pick(e.From == "", "another host", "host "+termsafe.Line(e.From))
		fill := strings.NewReplacer("{guest}", termsafe.Line(e.VM), "{node}", termsafe.Line(cmp.Or(e.Host, "(unknown)")), "{from}", from).Replace
		title := fill(w.title)
		if again, ok := reminderTitles[e.Event]; ok && e.Reminder {
			title = fill(again)
		}
		titles = append(titles, title)
		fmt.Fprintf(&b, "%s\n\n%s", title, fill(w.happened))
		if e.Event == TakenOver || e.Booted {
			b.WriteString(map[Condition]string{Protected: " Another host has a copy again.", Unprotected: " The VM is unprotected until another host has a copy."}[e.Condition])
		}
		fmt.Fprintf(&b, "\nSince: %s\n", e.Since.Format("2006-01-02 15:04:05 MST"))
		if e.Reason != "" {
			fmt.Fprintf(&b, "Reason: %s\n", e.Reason)
		}
		clients, do := fill(w.clients), fill(w.do)
		if v := e.Verdict; v != nil {
			fmt.Fprintf(&b, "State: %s. %s\n", termsafe.Line(v.Word), termsafe.Foreign(v.Why))
			for _, issue := range v.Issues {
				if issue.Level != verdict.Notice {
					fmt.Fprintf(&b, "Also: %s\n", termsafe.Foreign(issue.Why))
				}
			}
			if v.Advice != "" && e.Event != TakenOver && e.Event != Crashed {
				do = termsafe.Foreign(v.Advice)
			}
			if v.Has(verdict.Paused) {
				clients = "They get no answer."
			}
		}
		fmt.Fprintf(&b, "Clients: %s\nWhat to do: %s\n", clients, do)
		if w.heading != "" {
			fmt.Fprintf(&b, "Help: %s, %q\n", page, w.heading)
		}
		b.WriteString("\n")
	}
	m.Subject = "colod: " + titles[0]
	if len(titles) > 1 {
		slices.Sort(titles)
		m.Subject = termsafe.Cut(fmt.Sprintf("colod: %d VMs: %s", len(titles), strings.Join(titles, ", ")), 200)
	}
	fmt.Fprintf(&b, "Sent by colod on host %s.\n", host)
	m.Text = b.String()
	return m
}

// test returns the message with which people test the ways of sending.
func test(host string, now time.Time) Message {
	return Message{
		ID: fmt.Sprintf("%s-%d", host, now.UnixNano()), Time: now.UTC().Truncate(time.Second), Host: host, Events: []Event{}, isTest: true,
		Subject: "colod: test message from host " + host,
		Text: "This is a test. Host " + host + " can send messages about its VMs.\n\n" +
			"colod sends one when a VM is unprotected, was taken over, was down, does not serve clients, or is protected again.\n" +
			"It also reports faults of the hosts, such as a witness that is off, or storage that is nearly full.\n",
	}
}
