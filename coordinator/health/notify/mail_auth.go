package notify

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/wneessen/go-mail/smtp"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"colod/coordinator/config"
)

// This file logs in at the mail server. hide (secrets.go) takes the password and the token out of
// each error, because errors reach the log and the status.

// authenticate logs in with the password, or with an OAuth token for which the password is the
// client secret.
func authenticate(ctx context.Context, s *smtp.Client, c *config.Notify, host string) error {
	to := &c.Mail
	if _, encrypted := s.TLSConnectionState(); !encrypted { // go-mail would send a token anyway
		return fmt.Errorf("cannot log in at %s: unencrypted connection", to.Server)
	}
	password, err := secret("mail.password_file", to.PasswordFile)
	if err != nil {
		return err
	}
	secrets := []string{password, encoded("\x00" + to.User + "\x00" + password), encoded(password)}
	_, offered := s.Extension("AUTH")
	words := strings.Fields(strings.ToUpper(offered))
	auth := smtp.PlainAuth("", to.User, password, host, false)
	switch {
	case to.OAuthURL != "":
		token, err := fetchToken(ctx, c, password)
		if err != nil {
			return err
		}
		response := "user=" + to.User + "\x01auth=Bearer " + token + "\x01\x01"
		auth, secrets = smtp.XOAuth2Auth(to.User, token), append(secrets, token, encoded(response))
	case !slices.Contains(words, "PLAIN") && slices.Contains(words, "LOGIN"):
		auth = smtp.LoginAuth(to.User, password, host, false)
	}
	if err = s.Auth(auth); err == nil {
		return nil
	}
	cure := ""
	if to.OAuthURL == "" && slices.Contains(words, "XOAUTH2") {
		cure = "; if it no longer takes passwords, as Microsoft 365, set notify.mail.oauth_url"
	}
	return fmt.Errorf("%s refuses the user %s: %s%s", to.Server, to.User, hide(err.Error(), secrets...), cure)
}

// fetchToken asks for an access token with the credentials of an application (RFC 6749, 4.4).
// Messages are rare, so tokens are not cached.
func fetchToken(ctx context.Context, c *config.Notify, clientSecret string) (string, error) {
	client, err := newHTTPClient(c.CA)
	if err != nil {
		return "", err
	}
	grant := clientcredentials.Config{
		ClientID: c.Mail.OAuthClientID, ClientSecret: clientSecret, TokenURL: c.Mail.OAuthURL,
		Scopes: strings.Fields(c.Mail.OAuthScope), AuthStyle: oauth2.AuthStyleInParams,
	}
	token, err := grant.Token(context.WithValue(ctx, oauth2.HTTPClient, client))
	if err == nil {
		return token.AccessToken, nil
	}
	// The rest of the answer's body is left out.
	if refused := new(oauth2.RetrieveError); errors.As(err, &refused) {
		err = fmt.Errorf("answer %d %s %s", refused.Response.StatusCode, refused.ErrorCode, refused.ErrorDescription)
	} else if wrapped := new(url.Error); errors.As(err, &wrapped) {
		err = explainUntrusted(wrapped.Err)
	}
	return "", fmt.Errorf("notify.mail.oauth_url gives no token: %s", hide(err.Error(), clientSecret))
}
