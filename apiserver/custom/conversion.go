package custom

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metav1validation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/uuid"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/apiserver/webhook"
)

// Caller calls a conversion webhook.
type Caller func(ctx context.Context, server *webhook.Server, request, response any) error

// conversionTimeout limits a webhook call. Each revision of an object is converted once for all
// readers, so the call does not use any request's context.
const conversionTimeout = 10 * time.Second

// converter converts objects by calling a conversion webhook.
type converter struct {
	server  *webhook.Server
	version string // of ConversionReview
	call    Caller
	failed  func()
}

func newConverter(hook *apiextensionsv1.WebhookConversion, call Caller, failed func()) *converter {
	c := &converter{call: call, failed: failed, server: &webhook.Server{URL: hook.ClientConfig.URL, CABundle: hook.ClientConfig.CABundle}}
	if s := hook.ClientConfig.Service; s != nil {
		c.server.Service = &webhook.Service{Namespace: s.Namespace, Name: s.Name, Path: ptr.Deref(s.Path, ""), Port: ptr.Deref(s.Port, 443)}
	}
	for _, version := range hook.ConversionReviewVersions { // the first supported one
		if c.version == "" && slices.Contains([]string{"v1", "v1beta1"}, version) {
			c.version = version
		}
	}
	return c
}

func (c *converter) convert(obj *Object, from, to *kind) (converted *Object, err error) {
	defer func() {
		if err != nil {
			c.failed()
		}
	}()
	ctx, cancel := context.WithTimeout(context.Background(), conversionTimeout)
	defer cancel()
	asked := *obj
	asked.APIVersion, asked.Kind = from.GroupVersion().String(), from.Kind
	text, err := json.Marshal(&asked)
	if err != nil {
		return nil, err
	}
	request := &apiextensionsv1.ConversionReview{
		TypeMeta: metav1.TypeMeta{Kind: "ConversionReview", APIVersion: apiextensionsv1.GroupName + "/" + c.version},
		Request: &apiextensionsv1.ConversionRequest{
			UID: uuid.NewUUID(), DesiredAPIVersion: to.GroupVersion().String(), Objects: []runtime.RawExtension{{Raw: text}},
		},
	}
	review := &apiextensionsv1.ConversionReview{}
	if err := c.call(ctx, c.server, request, review); err != nil {
		return nil, err
	}
	response := review.Response
	switch {
	case response == nil:
		return nil, errors.New("no response provided")
	case c.version == "v1" && response.UID != request.Request.UID:
		return nil, fmt.Errorf("expected response.uid=%q, got %q", request.Request.UID, response.UID)
	case response.Result.Status != metav1.StatusSuccess && response.Result.Message != "":
		return nil, errors.New(response.Result.Message)
	case response.Result.Status != metav1.StatusSuccess:
		return nil, fmt.Errorf("response.result.status was '%s', not 'Success'", response.Result.Status)
	case len(response.ConvertedObjects) != 1:
		return nil, fmt.Errorf("returned %d objects, expected 1", len(response.ConvertedObjects))
	}
	converted = &Object{}
	if err := json.Unmarshal(response.ConvertedObjects[0].Raw, converted); err != nil {
		return nil, err
	}
	return converted, converted.restoreMetadata(obj, to)
}

// restoreMetadata checks a converted object and restores its original metadata. A webhook may
// change only labels and annotations.
func (o *Object) restoreMetadata(before *Object, as *kind) error {
	if want := as.GroupVersion().String(); o.APIVersion != want || o.Kind != as.Kind {
		return fmt.Errorf("returned %s %s, expected %s %s", o.APIVersion, o.Kind, want, as.Kind)
	}
	if o.Name != before.Name || o.Namespace != before.Namespace || o.UID != before.UID {
		return errors.New("returned a different object: name, namespace and UID must not change")
	}
	labels, annotations, path := o.Labels, o.Annotations, field.NewPath("metadata")
	errs := metav1validation.ValidateLabels(labels, path.Child("labels"))
	errs = append(errs, apivalidation.ValidateAnnotations(annotations, path.Child("annotations"))...)
	o.ObjectMeta = *before.ObjectMeta.DeepCopy()
	o.Labels, o.Annotations = labels, annotations
	return errs.ToAggregate()
}
