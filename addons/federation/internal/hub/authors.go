package hub

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	authenticationv1 "k8s.io/api/authentication/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/cache"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"

	"github.com/xebec-io/xebec/addons/federation/internal/plan"
	api "github.com/xebec-io/xebec/internal/apis/federationapi"
)

// A verdict is about one manifest, so every change is checked whatever these are.
const (
	approvalTTL = 10 * time.Minute
	refusalTTL  = 15 * time.Second
	maxVerdicts = 1 << 15
)

// authors makes sure that nobody places what they could not create themselves. Agents may do
// anything in their members, so the hub impersonates a Placement's author, reads the object, and
// creates the manifest as a dry run. That covers RBAC, its rules against escalation, and admission.
type authors struct {
	config   *rest.Config
	verdicts *cache.LRUExpireCache
}

func newAuthors(config *rest.Config) *authors {
	return &authors{config, cache.NewLRUExpireCache(maxVerdicts)}
}

// check returns why an author may not place a manifest, or nil. overwrites says that the manifest
// may replace what another user has written, for which the author must be allowed to patch.
func (a *authors) check(ctx context.Context, author authenticationv1.UserInfo, kind plan.Kind, manifest *unstructured.Unstructured, overwrites bool) (*api.Problem, error) {
	if author.Username == "" {
		return &api.Problem{Reason: "Forbidden", Message: "the Placement has no author, because an admission policy is missing: run `xebec federation init` again, and create the Placement again"}, nil
	}
	data, err := json.Marshal([]any{author, manifest.Object, overwrites})
	if err != nil {
		return nil, err
	}
	key := sha256.Sum256(data)
	if verdict, ok := a.verdicts.Get(key); ok {
		return verdict.(*api.Problem), nil
	}
	var problem *api.Problem
	switch err := a.try(ctx, author, kind, manifest, overwrites); {
	// The object itself already counts against the quota, which is the last step of admission.
	case err == nil, apierrors.IsAlreadyExists(err), exceedsQuota(err, kind, manifest.GetName()):
		a.verdicts.Add(key, problem, approvalTTL)
		return nil, nil
	case apierrors.IsForbidden(err):
		problem = &api.Problem{Reason: "Forbidden", Message: fmt.Sprintf("the Placement's author %q could not read and create this: %v", author.Username, err)}
	case apierrors.IsInvalid(err), apierrors.IsBadRequest(err), apierrors.IsRequestEntityTooLargeError(err):
		problem = &api.Problem{Reason: "Rejected", Message: fmt.Sprintf("the hub would not accept this: %v", err)}
	default:
		return nil, fmt.Errorf("check the permissions of %q: %w", author.Username, err)
	}
	a.verdicts.Add(key, problem, refusalTTL)
	return problem, nil
}

// exceedsQuota looks only at the start of the message, because other refusals quote the manifest.
func exceedsQuota(err error, kind plan.Kind, name string) bool {
	start := apierrors.NewForbidden(kind.GroupVersionResource().GroupResource(), name, errors.New("exceeded quota: "))
	return apierrors.IsForbidden(err) && strings.HasPrefix(err.Error(), start.Error())
}

func (a *authors) try(ctx context.Context, author authenticationv1.UserInfo, kind plan.Kind, manifest *unstructured.Unstructured, overwrites bool) error {
	config := rest.CopyConfig(a.config)
	config.WarningHandler = rest.NoWarnings{}
	config.Impersonate = rest.ImpersonationConfig{UserName: author.Username, UID: author.UID, Groups: author.Groups, Extra: map[string][]string{}}
	for key, values := range author.Extra {
		config.Impersonate.Extra[key] = values
	}
	client, err := dynamic.NewForConfig(config)
	if err != nil {
		return err
	}
	resource := client.Resource(kind.GroupVersionResource()).Namespace(manifest.GetNamespace())
	if _, err := resource.Get(ctx, manifest.GetName(), metav1.GetOptions{}); err != nil && !apierrors.IsNotFound(err) {
		return err
	}
	dryRun := []string{metav1.DryRunAll}
	if overwrites {
		if _, err := resource.Patch(ctx, manifest.GetName(), types.MergePatchType, []byte("{}"), metav1.PatchOptions{DryRun: dryRun}); err != nil && !apierrors.IsNotFound(err) {
			return err
		}
	}
	if kind.Group == "" && kind.Kind == "Service" {
		manifest = plan.Manifest(manifest) // an override's node port or address is the member's to judge
	}
	_, err = resource.Create(ctx, manifest, metav1.CreateOptions{DryRun: dryRun, FieldValidation: metav1.FieldValidationStrict})
	return err
}
