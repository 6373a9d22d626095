package cluster

import (
	"context"
	"errors"
	"slices"

	authorizationv1 "k8s.io/api/authorization/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/xebec-io/xebec/internal/apis/relayapi"
)

// Members lists the clusters of the federation whose hub this is. It returns none for another cluster.
func (c *Client) Members(ctx context.Context) ([]relayapi.Member, error) {
	members, err := relayapi.Members(ctx, c.REST())
	if errors.Is(err, relayapi.ErrNoHub) {
		return []relayapi.Member{}, nil
	}
	return members, err
}

// Member returns a client that reads a member through the hub, with the user's permissions there.
func (c *Client) Member(ctx context.Context, name string) (*Client, error) {
	members, err := c.Members(ctx)
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(members, func(m relayapi.Member) bool { return m.Name == name }) {
		return nil, apierrors.NewNotFound(schema.GroupResource{Resource: "cluster"}, name)
	}
	config, err := relayapi.Config(c.config, name)
	if err != nil {
		return nil, err
	}
	member := &Client{User: c.User, masters: c.masters, tokens: c.tokens}
	member.User.Member = name
	return member, member.use(config)
}

// onlyReading returns the part of the user's rules on the hub that holds in a member.
func onlyReading(rules authorizationv1.SubjectRulesReviewStatus) authorizationv1.SubjectRulesReviewStatus {
	if rules.Incomplete { // Anything may be allowed.
		all := []string{"*"}
		rules = authorizationv1.SubjectRulesReviewStatus{ResourceRules: []authorizationv1.ResourceRule{{Verbs: all, APIGroups: all, Resources: all}}}
	}
	for i, rule := range rules.ResourceRules {
		rules.ResourceRules[i].Verbs = slices.DeleteFunc([]string{"get", "list", "watch"}, func(verb string) bool {
			return !slices.Contains(rule.Verbs, verb) && !slices.Contains(rule.Verbs, "*")
		})
	}
	return rules
}
