package registry

import (
	"fmt"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/managedfields"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"
	apiregistrationv1 "k8s.io/kube-aggregator/pkg/apis/apiregistration/v1"
	"k8s.io/kube-aggregator/pkg/client/applyconfiguration"
	"k8s.io/utils/ptr"

	"github.com/xebec-io/xebec/api/scheme"
	rules "github.com/xebec-io/xebec/api/validation"
)

// An APIService delegates a group version to an extension API server, to which package aggregation
// proxies its requests.
func apiServices() *Resource {
	return &Resource{
		Group: apiregistrationv1.GroupName, Version: "v1", Kind: "APIService", Name: "apiservices", Singular: "apiservice", Categories: []string{"api-extensions"},
		Prefix:         "apiregistration.k8s.io/apiservices",
		New:            func() Object { return &apiregistrationv1.APIService{} },
		NewList:        func() runtime.Object { return &apiregistrationv1.APIServiceList{} },
		BareFinalizers: true,
		Types: func() (managedfields.TypeConverter, error) {
			return applyconfiguration.NewTypeConverter(scheme.Scheme), nil
		},
		RequireVersion: true,

		Default: mutator(func(s *apiregistrationv1.APIService) {
			if s.Spec.Service != nil && s.Spec.Service.Port == nil {
				s.Spec.Service.Port = new(int32(443))
			}
		}),
		PrepareCreate: mutator(func(s *apiregistrationv1.APIService) {
			s.Status = apiregistrationv1.APIServiceStatus{}
			if s.Spec.Service == nil {
				s.Status.Conditions = []apiregistrationv1.APIServiceCondition{{
					Type: apiregistrationv1.Available, Status: apiregistrationv1.ConditionTrue, LastTransitionTime: metav1.Now(),
					Reason: "Local", Message: "Local APIServices are always available",
				}}
			}
		}),
		PrepareUpdate:  mutatorWithOld(func(s, old *apiregistrationv1.APIService) { s.Status = *old.Status.DeepCopy() }),
		ValidName:      rules.RBACName, // any valid path segment
		Validate:       typedWithOld(func(s, _ *apiregistrationv1.APIService) field.ErrorList { return validateAPIService(s) }),
		Status:         mutatorWithOld(func(s, old *apiregistrationv1.APIService) { s.Spec = old.Spec }),
		ValidateStatus: typedWithOld(func(s, _ *apiregistrationv1.APIService) field.ErrorList { return validateAPIServiceStatus(s) }),

		Columns: []metav1.TableColumnDefinition{
			nameColumn,
			column("Service", "The reference to the service that hosts this API endpoint."),
			column("Available", "Whether this service is available."),
			ageColumn,
		},
		Cells: cells(func(s *apiregistrationv1.APIService, now time.Time) []any {
			service, available := "Local", "Unknown"
			if s.Spec.Service != nil {
				service = s.Spec.Service.Namespace + "/" + s.Spec.Service.Name
			}
			for _, c := range s.Status.Conditions {
				if c.Type != apiregistrationv1.Available {
					continue
				}
				if available = string(c.Status); c.Status != apiregistrationv1.ConditionTrue && c.Reason != "" {
					available += " (" + c.Reason + ")"
				}
			}
			return []any{s.Name, service, available, age(s.CreationTimestamp.Time, now)}
		}),
	}
}

func validateAPIService(s *apiregistrationv1.APIService) (errs field.ErrorList) {
	path := field.NewPath("spec")
	if want := s.Spec.Version + "." + s.Spec.Group; s.Name != want && s.Name != "" {
		errs = append(errs, field.Invalid(field.NewPath("metadata", "name"), s.Name, fmt.Sprintf("must be `spec.version+\".\"+spec.group`: %q", want)))
	}
	if s.Spec.Group == "" && s.Spec.Version != "v1" {
		errs = append(errs, field.Required(path.Child("group"), "only v1 may have an empty group and it better be legacy kube"))
	}
	if s.Spec.Group != "" {
		for _, text := range validation.IsDNS1123Subdomain(s.Spec.Group) {
			errs = append(errs, field.Invalid(path.Child("group"), s.Spec.Group, text))
		}
	}
	for _, text := range validation.IsDNS1035Label(s.Spec.Version) {
		errs = append(errs, field.Invalid(path.Child("version"), s.Spec.Version, text))
	}
	if n := s.Spec.GroupPriorityMinimum; n <= 0 || n > 20000 {
		errs = append(errs, field.Invalid(path.Child("groupPriorityMinimum"), n, "must be positive and less than 20000"))
	}
	if n := s.Spec.VersionPriority; n <= 0 || n > 1000 {
		errs = append(errs, field.Invalid(path.Child("versionPriority"), n, "must be positive and less than 1000"))
	}
	service := s.Spec.Service
	if service == nil {
		if len(s.Spec.CABundle) > 0 {
			errs = append(errs, field.Invalid(path.Child("caBundle"), fmt.Sprintf("%d bytes", len(s.Spec.CABundle)), "local APIServices may not have a caBundle"))
		}
		if s.Spec.InsecureSkipTLSVerify {
			errs = append(errs, field.Invalid(path.Child("insecureSkipTLSVerify"), true, "local APIServices may not have insecureSkipTLSVerify"))
		}
		return errs
	}
	if service.Namespace == "" {
		errs = append(errs, field.Required(path.Child("service", "namespace"), ""))
	}
	if service.Name == "" {
		errs = append(errs, field.Required(path.Child("service", "name"), ""))
	}
	if port := ptr.Deref(service.Port, 0); len(validation.IsValidPortNum(int(port))) > 0 {
		errs = append(errs, field.Invalid(path.Child("service", "port"), port, "port is not valid: "+strings.Join(validation.IsValidPortNum(int(port)), ", ")))
	}
	if s.Spec.InsecureSkipTLSVerify && len(s.Spec.CABundle) > 0 {
		errs = append(errs, field.Invalid(path.Child("insecureSkipTLSVerify"), true, "may not be true if caBundle is present"))
	}
	return errs
}

func validateAPIServiceStatus(s *apiregistrationv1.APIService) (errs field.ErrorList) {
	for i, c := range s.Status.Conditions {
		switch c.Status {
		case apiregistrationv1.ConditionTrue, apiregistrationv1.ConditionFalse, apiregistrationv1.ConditionUnknown:
		default:
			errs = append(errs, field.NotSupported(field.NewPath("status", "conditions").Index(i).Child("status"), c.Status,
				[]apiregistrationv1.ConditionStatus{apiregistrationv1.ConditionTrue, apiregistrationv1.ConditionFalse, apiregistrationv1.ConditionUnknown}))
		}
	}
	return errs
}
