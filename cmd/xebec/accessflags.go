//go:build linux && !client

package main

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/spf13/pflag"

	"github.com/xebec-io/xebec/apiserver/oidc"
	"github.com/xebec-io/xebec/apiserver/webhook"
	"github.com/xebec-io/xebec/bootstrap/master"
)

// accessFlags configure external authentication and authorization, under kube-apiserver's names.
type accessFlags struct {
	oidc   oidc.Flags
	config string

	users, usersVersion   string
	usersTTL              time.Duration
	rights, rightsVersion string
	allowedTTL, deniedTTL time.Duration
}

func (a *accessFlags) add(f *pflag.FlagSet) {
	f.StringVar(&a.oidc.IssuerURL, "oidc-issuer-url", "", "HTTPS URL of the OpenID Connect provider whose ID tokens are accepted")
	f.StringVar(&a.oidc.ClientID, "oidc-client-id", "", "client ID that OpenID Connect tokens must have as their audience")
	f.StringVar(&a.oidc.CAFile, "oidc-ca-file", "", "CA bundle for verifying the OpenID Connect provider's certificate (default: the system's CAs)")
	f.StringVar(&a.oidc.UsernameClaim, "oidc-username-claim", "sub", "OpenID Connect claim to use as the user name")
	f.StringVar(&a.oidc.UsernamePrefix, "oidc-username-prefix", "", "prefix for OpenID Connect user names, or - for none (default: the issuer URL followed by #, or none if the claim is email)")
	f.StringVar(&a.oidc.GroupsClaim, "oidc-groups-claim", "", "OpenID Connect claim that lists the user's groups")
	f.StringVar(&a.oidc.GroupsPrefix, "oidc-groups-prefix", "", "prefix for OpenID Connect group names")
	f.StringToStringVar(&a.oidc.RequiredClaims, "oidc-required-claim", nil, "claims that an OpenID Connect token must have, as name=value")
	f.StringSliceVar(&a.oidc.SigningAlgorithms, "oidc-signing-algs", []string{"RS256"}, "signing algorithms accepted for OpenID Connect tokens")
	f.StringVar(&a.config, "authentication-config", "", "AuthenticationConfiguration file, an alternative to the --oidc-* flags")

	f.StringVar(&a.users, "authentication-token-webhook-config-file", "", "kubeconfig file of a webhook that authenticates otherwise unknown bearer tokens")
	f.StringVar(&a.usersVersion, "authentication-token-webhook-version", "v1beta1", "TokenReview version sent to the authentication webhook: v1 or v1beta1")
	f.DurationVar(&a.usersTTL, "authentication-token-webhook-cache-ttl", 2*time.Minute, "how long to cache responses of the authentication webhook")
	f.StringVar(&a.rights, "authorization-webhook-config-file", "", "kubeconfig file of a webhook that authorizes requests that RBAC does not allow")
	f.StringVar(&a.rightsVersion, "authorization-webhook-version", "v1beta1", "SubjectAccessReview version sent to the authorization webhook: v1 or v1beta1")
	f.DurationVar(&a.allowedTTL, "authorization-webhook-cache-authorized-ttl", 5*time.Minute, "how long to cache authorized responses of the authorization webhook")
	f.DurationVar(&a.deniedTTL, "authorization-webhook-cache-unauthorized-ttl", 30*time.Second, "how long to cache unauthorized responses of the authorization webhook")
}

func (a *accessFlags) open(log *slog.Logger) (access master.Access, err error) {
	if a.config == "" {
		access.OIDC, err = a.oidc.Config()
	} else if a.oidc.IssuerURL != "" || a.oidc.ClientID != "" {
		err = errors.New("authentication-config file and oidc-* flags are mutually exclusive")
	} else {
		access.OIDC, err = oidc.Read(a.config)
	}
	if err != nil {
		return access, err
	}
	if a.users != "" {
		server, err := openWebhook(a.users, log)
		if err == nil {
			access.Users, err = server.Authenticator(a.usersVersion, a.usersTTL)
		}
		if err != nil {
			return access, fmt.Errorf("--authentication-token-webhook-config-file: %w", err)
		}
	}
	if a.rights != "" {
		server, err := openWebhook(a.rights, log)
		if err != nil {
			return access, fmt.Errorf("--authorization-webhook-config-file: %w", err)
		}
		rights, err := server.Authorizer(a.rightsVersion, a.allowedTTL, a.deniedTTL)
		if err != nil {
			return access, fmt.Errorf("--authorization-webhook-version: %w", err)
		}
		access.Rights = rights.Allowed
	}
	return access, nil
}

func openWebhook(kubeconfig string, log *slog.Logger) (*webhook.Reviewer, error) {
	server, err := webhook.NewReviewer(kubeconfig)
	if err != nil {
		return nil, err
	}
	for _, err := range server.Ignored() {
		log.Warn("webhook configuration is partly ignored", "file", kubeconfig, "err", err)
	}
	return server, nil
}
