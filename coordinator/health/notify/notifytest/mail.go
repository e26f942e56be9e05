// Package notifytest is a mail server for tests. It keeps the mail that it accepts.
package notifytest

import (
	"bufio"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/mail"
	"net/textproto"
	"strings"
)

// MailServer is the server. Its zero value accepts all mail from everybody.
type MailServer struct {
	Addr    string      // set by Start
	Got     chan string // accepted mail, with what the client sent before it; made by Start
	Encrypt *tls.Config // for STARTTLS, which is offered if it is set
	Auth    string      // offered ways of authentication, such as "PLAIN LOGIN"
	Refuse  string      // a command that is refused with an answer that repeats it
	// Mood returns the answer to the last line of a session, or "" for the usual answer.
	Mood func(session string) string
}

// Start lets the server answer until the listener is closed. It can be started again with another
// listener.
func (s *MailServer) Start(l net.Listener) {
	s.Addr = l.Addr().String()
	if s.Got == nil {
		s.Got = make(chan string, 10)
	}
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go s.serve(c)
		}
	}()
}

func (s *MailServer) serve(c net.Conn) {
	defer func() { c.Close() }()
	var all strings.Builder
	r := bufio.NewReader(c)
	say := func(text string) { fmt.Fprintf(c, "%s\r\n", text) }
	say("220 sink")
	encrypted, data := false, false
	for {
		line, err := r.ReadString('\n')
		if err != nil {
			return
		}
		all.WriteString(line)
		line = strings.TrimRight(line, "\r\n")
		verb, _, _ := strings.Cut(line, " ")
		if s.Mood != nil && (!data || line == ".") {
			if answer := s.Mood(all.String()); answer != "" {
				data = false
				say(answer)
				continue
			}
		}
		switch {
		case data:
			if line == "." {
				data = false
				s.Got <- all.String()
				say("250 queued")
			}
		case s.Refuse != "" && verb == s.Refuse:
			say("535 no: " + line)
		case verb == "EHLO":
			say("250-sink")
			if s.Encrypt != nil && !encrypted {
				say("250-STARTTLS")
			} else if s.Auth != "" {
				say("250-AUTH " + s.Auth)
			}
			say("250 8BITMIME")
		case verb == "STARTTLS":
			say("220 go ahead")
			t := tls.Server(c, s.Encrypt)
			c, r, encrypted = t, bufio.NewReader(t), true
		case line == "AUTH LOGIN":
			for _, q := range []string{"VXNlcm5hbWU6", "UGFzc3dvcmQ6"} {
				say("334 " + q)
				word, _ := r.ReadString('\n')
				b, _ := base64.StdEncoding.DecodeString(strings.TrimSpace(word))
				fmt.Fprintf(&all, "login %s\n", b)
			}
			say("235 ok")
		case verb == "AUTH":
			say("235 ok")
		case verb == "DATA":
			say("354 send it")
			data = true
		case verb == "QUIT":
			say("221 bye")
			return
		default:
			say("250 ok")
		}
	}
}

// Letter decodes the mail of an SMTP session, as received from Got.
func Letter(session string) (header mail.Header, subject, text string, err error) {
	_, data, found := strings.Cut(session, "DATA\r\n")
	if !found {
		return nil, "", "", errors.New("the session has no mail")
	}
	m, err := mail.ReadMessage(textproto.NewReader(bufio.NewReader(strings.NewReader(data))).DotReader())
	if err != nil {
		return nil, "", "", err
	}
	if subject, err = new(mime.WordDecoder).DecodeHeader(m.Header.Get("Subject")); err != nil {
		return nil, "", "", err
	}
	body, err := io.ReadAll(quotedprintable.NewReader(m.Body))
	return m.Header, subject, string(body), err
}
