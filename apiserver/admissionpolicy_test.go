package apiserver_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	admissionv1 "k8s.io/api/admission/v1"
	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/xebec-io/xebec/apiserver/apitest"
	"github.com/xebec-io/xebec/apiserver/authn"
	"github.com/xebec-io/xebec/client"
)

// concerning returns a policy's match constraints for ConfigMaps.
func concerning(operations ...admissionregistrationv1.OperationType) *admissionregistrationv1.MatchResources {
	return &admissionregistrationv1.MatchResources{ResourceRules: []admissionregistrationv1.NamedRuleWithOperations{{RuleWithOperations: configMapRules(operations...)[0]}}}
}

// policies installs admission policies in a cluster.
type policies struct {
	*testing.T
	*apitest.Server
	ctx context.Context
}

func (p policies) validating(name string, spec admissionregistrationv1.ValidatingAdmissionPolicySpec, bindings ...admissionregistrationv1.ValidatingAdmissionPolicyBindingSpec) {
	p.Helper()
	all := p.AdmissionregistrationV1()
	if spec.MatchConstraints == nil {
		spec.MatchConstraints = concerning(admissionregistrationv1.OperationAll)
	}
	_, err := all.ValidatingAdmissionPolicies().Create(p.ctx, &admissionregistrationv1.ValidatingAdmissionPolicy{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: spec}, metav1.CreateOptions{})
	for i, b := range bindings {
		if err != nil {
			break
		}
		b.PolicyName = name
		if b.ValidationActions == nil {
			b.ValidationActions = []admissionregistrationv1.ValidationAction{admissionregistrationv1.Deny}
		}
		binding := &admissionregistrationv1.ValidatingAdmissionPolicyBinding{ObjectMeta: metav1.ObjectMeta{Name: name + string(rune('1'+i))}, Spec: b}
		_, err = all.ValidatingAdmissionPolicyBindings().Create(p.ctx, binding, metav1.CreateOptions{})
	}
	if err == nil {
		_, err = all.ValidatingAdmissionPolicyBindings().List(p.ctx, metav1.ListOptions{}) // from here on the server knows them
	}
	if err != nil {
		p.Fatal(err)
	}
}

func (p policies) mutating(name string, again admissionregistrationv1.ReinvocationPolicyType, mutations ...admissionregistrationv1.Mutation) {
	p.Helper()
	all := p.AdmissionregistrationV1()
	_, err := all.MutatingAdmissionPolicies().Create(p.ctx, &admissionregistrationv1.MutatingAdmissionPolicy{ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: admissionregistrationv1.MutatingAdmissionPolicySpec{
		MatchConstraints: concerning(admissionregistrationv1.Create, admissionregistrationv1.Update), Mutations: mutations, ReinvocationPolicy: again,
	}}, metav1.CreateOptions{})
	if err == nil {
		_, err = all.MutatingAdmissionPolicyBindings().Create(p.ctx, &admissionregistrationv1.MutatingAdmissionPolicyBinding{
			ObjectMeta: metav1.ObjectMeta{Name: name}, Spec: admissionregistrationv1.MutatingAdmissionPolicyBindingSpec{PolicyName: name},
		}, metav1.CreateOptions{})
	}
	if err == nil {
		_, err = all.MutatingAdmissionPolicyBindings().List(p.ctx, metav1.ListOptions{})
	}
	if err != nil {
		p.Fatal(err)
	}
}

func (p policies) create(name string, data ...string) (*corev1.ConfigMap, error) {
	m := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: name}, Data: map[string]string{}}
	for i := 0; i < len(data); i += 2 {
		m.Data[data[i]] = data[i+1]
	}
	return p.CoreV1().ConfigMaps("default").Create(p.ctx, m, metav1.CreateOptions{})
}

func startPolicies(t *testing.T) policies {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return policies{t, apitest.Start(t), ctx}
}

func TestValidatingPolicies(t *testing.T) {
	p := startPolicies(t)
	forbidden := metav1.StatusReasonForbidden
	p.validating("size", admissionregistrationv1.ValidatingAdmissionPolicySpec{
		MatchConditions: []admissionregistrationv1.MatchCondition{{Name: "not-free", Expression: "object == null || !object.metadata.name.startsWith('free')"}},
		Variables:       []admissionregistrationv1.Variable{{Name: "count", Expression: "has(object.data) ? size(object.data) : 0"}},
		Validations: []admissionregistrationv1.Validation{
			{Expression: "object == null || variables.count <= 2", MessageExpression: "'has ' + string(variables.count) + ' entries'", Reason: &forbidden},
			{Expression: "request.operation != 'DELETE' || authorizer.requestResource.check('delete').allowed()"},
			{Expression: "object == null || namespaceObject.metadata.name == 'default'", Message: "elsewhere"},
		},
	}, admissionregistrationv1.ValidatingAdmissionPolicyBindingSpec{})

	if _, err := p.create("small", "a", "1", "b", "2"); err != nil {
		t.Errorf("what the policy allows: %v", err)
	}
	if _, err := p.create("free", "a", "1", "b", "2", "c", "3"); err != nil {
		t.Errorf("what the policy does not concern: %v", err)
	}
	_, err := p.create("large", "a", "1", "b", "2", "c", "3")
	const want = `configmaps "large" is forbidden: ValidatingAdmissionPolicy 'size' with binding 'size1' denied request: has 3 entries`
	if status, ok := err.(*apierrors.StatusError); !ok || status.Error() != want || status.ErrStatus.Code != 403 || len(status.ErrStatus.Details.Causes) != 1 {
		t.Errorf("what the policy denies: %#v, want %s", err, want)
	}
	if err := p.CoreV1().ConfigMaps("default").Delete(p.ctx, "small", metav1.DeleteOptions{}); err != nil {
		t.Errorf("delete: %v", err)
	}
}

// A binding selects params by name or by labels. With labels, each match must allow the change.
func TestPolicyParams(t *testing.T) {
	p := startPolicies(t)
	for _, m := range []struct{ name, most string }{{"two", "2"}, {"three", "3"}} {
		limit := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: m.name, Namespace: "default", Labels: map[string]string{"limit": "yes"}}, Data: map[string]string{"most": m.most}}
		if _, err := p.CoreV1().ConfigMaps("default").Create(p.ctx, limit, metav1.CreateOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	kind := &admissionregistrationv1.ParamKind{APIVersion: "v1", Kind: "ConfigMap"}
	size := []admissionregistrationv1.Validation{{Expression: "size(object.data) <= int(params.data.most)", MessageExpression: "'more than ' + params.data.most + ' by ' + params.metadata.name"}}
	deny, allow := admissionregistrationv1.DenyAction, admissionregistrationv1.AllowAction
	only := func(name string) *admissionregistrationv1.MatchResources {
		m := concerning(admissionregistrationv1.Create)
		m.ResourceRules[0].ResourceNames = []string{name}
		return m
	}
	p.validating("size", admissionregistrationv1.ValidatingAdmissionPolicySpec{ParamKind: kind, MatchConstraints: concerning(admissionregistrationv1.Create), Validations: size},
		admissionregistrationv1.ValidatingAdmissionPolicyBindingSpec{MatchResources: only("by-name"), ParamRef: &admissionregistrationv1.ParamRef{Name: "three", ParameterNotFoundAction: &deny}},
		admissionregistrationv1.ValidatingAdmissionPolicyBindingSpec{MatchResources: only("by-label"), ParamRef: &admissionregistrationv1.ParamRef{
			Selector: &metav1.LabelSelector{MatchLabels: map[string]string{"limit": "yes"}}, ParameterNotFoundAction: &deny,
		}},
		admissionregistrationv1.ValidatingAdmissionPolicyBindingSpec{MatchResources: only("missing"), ParamRef: &admissionregistrationv1.ParamRef{Name: "none", ParameterNotFoundAction: &deny}},
		admissionregistrationv1.ValidatingAdmissionPolicyBindingSpec{MatchResources: only("allowed"), ParamRef: &admissionregistrationv1.ParamRef{Name: "none", ParameterNotFoundAction: &allow}},
	)
	for _, tc := range []struct{ name, want string }{
		{"by-name", ""},
		{"by-label", "more than 2 by two"},
		{"missing", "failed to configure binding: no params found for policy binding with `Deny` parameterNotFoundAction"},
		{"allowed", ""},
	} {
		_, err := p.create(tc.name, "a", "1", "b", "2", "c", "3")
		if (err == nil) != (tc.want == "") || err != nil && (!apierrors.IsInvalid(err) || !strings.HasSuffix(err.Error(), tc.want)) {
			t.Errorf("%s: %v, want %q", tc.name, err, tc.want)
		}
	}
}

func TestPolicyActions(t *testing.T) {
	p := startPolicies(t)
	ignore := admissionregistrationv1.Ignore
	p.validating("broken", admissionregistrationv1.ValidatingAdmissionPolicySpec{FailurePolicy: &ignore, Validations: []admissionregistrationv1.Validation{{Expression: "object.none == 1"}}},
		admissionregistrationv1.ValidatingAdmissionPolicyBindingSpec{})
	p.validating("warns", admissionregistrationv1.ValidatingAdmissionPolicySpec{Validations: []admissionregistrationv1.Validation{{Expression: "false", Message: "careful"}}},
		admissionregistrationv1.ValidatingAdmissionPolicyBindingSpec{ValidationActions: []admissionregistrationv1.ValidationAction{admissionregistrationv1.Warn}})
	var warnings warningList
	config := *p.Rest
	config.WarningHandler = &warnings
	maps := kubernetes.NewForConfigOrDie(&config).CoreV1().ConfigMaps("default")
	if _, err := maps.Create(p.ctx, &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: "a"}}, metav1.CreateOptions{}); err != nil {
		t.Errorf("create: %v", err)
	}
	if want := "Validation failed for ValidatingAdmissionPolicy 'warns' with binding 'warns1': careful"; !slices.Contains(warnings, want) {
		t.Errorf("the warnings are %q, want %q", warnings, want)
	}
	p.validating("fails", admissionregistrationv1.ValidatingAdmissionPolicySpec{Validations: []admissionregistrationv1.Validation{{Expression: "object.none == 1"}}},
		admissionregistrationv1.ValidatingAdmissionPolicyBindingSpec{})
	if _, err := p.create("b"); !apierrors.IsInvalid(err) || !strings.Contains(err.Error(), "expression 'object.none == 1' resulted in error: no such key: none") {
		t.Errorf("a policy that fails: %v", err)
	}
}

type warningList []string

func (w *warningList) HandleWarningHeader(_ int, _, text string) { *w = append(*w, text) }

// An object that causes thousands of warnings gets a response of limited size.
func TestManyWarnings(t *testing.T) {
	s := apitest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var warnings warningList
	config := s.HTTP(t)
	config.WarningHandler = &warnings
	pod := newPod("web")
	pod.Spec.Containers[0].Ports = slices.Repeat([]corev1.ContainerPort{{ContainerPort: 80}}, 2000)
	files := slices.Repeat([]corev1.KeyToPath{{Key: "a", Path: "a"}}, 2000)
	pod.Spec.Volumes = []corev1.Volume{{Name: "v", VolumeSource: corev1.VolumeSource{ConfigMap: &corev1.ConfigMapVolumeSource{LocalObjectReference: corev1.LocalObjectReference{Name: "m"}, Items: files}}}}
	if _, err := kubernetes.NewForConfigOrDie(config).CoreV1().Pods("default").Create(ctx, pod, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	if size := len(strings.Join(warnings, "")); size == 0 || size > 4<<10 {
		t.Errorf("%d warnings have %d bytes", len(warnings), size)
	}
}

// A user who may not read an object cannot learn its content through a policy that reads it.
func TestPolicyAuthorsMayReadParams(t *testing.T) {
	p := startPolicies(t)
	rules := []rbacv1.PolicyRule{{Verbs: []string{"*"}, APIGroups: []string{"admissionregistration.k8s.io"}, Resources: []string{"*"}}, {Verbs: []string{"get"}, APIGroups: []string{""}, Resources: []string{"configmaps"}}}
	_, err := p.RbacV1().ClusterRoles().Create(p.ctx, &rbacv1.ClusterRole{ObjectMeta: metav1.ObjectMeta{Name: "author"}, Rules: rules}, metav1.CreateOptions{})
	if err == nil {
		_, err = p.RbacV1().ClusterRoleBindings().Create(p.ctx, &rbacv1.ClusterRoleBinding{
			ObjectMeta: metav1.ObjectMeta{Name: "author"}, RoleRef: rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: "author"},
			Subjects: []rbacv1.Subject{{APIGroup: rbacv1.GroupName, Kind: rbacv1.UserKind, Name: "alice"}},
		}, metav1.CreateOptions{})
	}
	if err == nil {
		_, err = p.RbacV1().ClusterRoleBindings().List(p.ctx, metav1.ListOptions{})
	}
	if err != nil {
		t.Fatal(err)
	}
	alice := kubernetes.NewForConfigOrDie(client.InProcess(p.Handler(), &authn.User{Name: "alice"})).AdmissionregistrationV1()
	for kind, allowed := range map[string]bool{"ConfigMap": true, "Secret": false} {
		policy := &admissionregistrationv1.ValidatingAdmissionPolicy{ObjectMeta: metav1.ObjectMeta{Name: strings.ToLower(kind)}, Spec: admissionregistrationv1.ValidatingAdmissionPolicySpec{
			ParamKind: &admissionregistrationv1.ParamKind{APIVersion: "v1", Kind: kind}, MatchConstraints: concerning(admissionregistrationv1.Create),
			Validations: []admissionregistrationv1.Validation{{Expression: "params == null"}},
		}}
		if _, err := alice.ValidatingAdmissionPolicies().Create(p.ctx, policy, metav1.CreateOptions{}); (err == nil) != allowed || err != nil && !strings.Contains(err.Error(), "spec.paramKind: Forbidden") {
			t.Errorf("params of kind %s: %v", kind, err)
		}
	}
}

func applied(expression string) admissionregistrationv1.Mutation {
	return admissionregistrationv1.Mutation{PatchType: admissionregistrationv1.PatchTypeApplyConfiguration, ApplyConfiguration: &admissionregistrationv1.ApplyConfiguration{Expression: expression}}
}

func TestMutatingPolicies(t *testing.T) {
	p := startPolicies(t)
	p.mutating("set", admissionregistrationv1.NeverReinvocationPolicy,
		applied(`Object{data: {"by": request.userInfo.username}}`),
		admissionregistrationv1.Mutation{PatchType: admissionregistrationv1.PatchTypeJSONPatch, JSONPatch: &admissionregistrationv1.JSONPatch{
			Expression: `"a" in object.data ? [JSONPatch{op: "replace", path: "/data/a", value: object.data.by}] : []`,
		}})
	m, err := p.create("m", "a", "1")
	if err != nil || m.Data["by"] != "admin" || m.Data["a"] != "admin" {
		t.Errorf("created %v, error %v", m, err)
	}
	p.mutating("wrong", admissionregistrationv1.NeverReinvocationPolicy, applied(`Object{none: 1}`))
	_, err = p.create("n")
	if want := "policy 'wrong' with binding 'wrong' denied request: error applying patch: "; !apierrors.IsInvalid(err) || !strings.HasPrefix(err.Error(), want) {
		t.Errorf("a mutation that does not fit: %v, want %s", err, want)
	}
}

// A policy with reinvocation enabled is invoked once more if a later policy or a webhook changes
// the object.
func TestSecondRound(t *testing.T) {
	p := startPolicies(t)
	count := func(key string) admissionregistrationv1.Mutation {
		return applied(`Object{data: {"` + key + `": "` + key + `" in object.data ? object.data.` + key + ` + "+" : "1"}}`)
	}
	p.mutating("a", admissionregistrationv1.IfNeededReinvocationPolicy, count("a"))
	p.mutating("b", admissionregistrationv1.NeverReinvocationPolicy, count("b"))
	_, err := p.AdmissionregistrationV1().MutatingWebhookConfigurations().Create(p.ctx, &admissionregistrationv1.MutatingWebhookConfiguration{
		ObjectMeta: metav1.ObjectMeta{Name: "c"},
		Webhooks: []admissionregistrationv1.MutatingWebhook{{
			Name: "c.example.com", SideEffects: new(admissionregistrationv1.SideEffectClassNone), AdmissionReviewVersions: []string{"v1"}, Rules: configMapRules(admissionregistrationv1.Create),
			ReinvocationPolicy: new(admissionregistrationv1.IfNeededReinvocationPolicy), TimeoutSeconds: new(int32(30)),
			ClientConfig: hook(t, func(r *admissionv1.AdmissionRequest) *admissionv1.AdmissionResponse {
				value := "1"
				if strings.Contains(string(r.Object.Raw), `"c":`) {
					value = "1+"
				}
				return &admissionv1.AdmissionResponse{Allowed: true, PatchType: new(admissionv1.PatchTypeJSONPatch), Patch: []byte(`[{"op":"add","path":"/data/c","value":"` + value + `"}]`)}
			}),
		}},
	}, metav1.CreateOptions{})
	if err == nil {
		_, err = p.AdmissionregistrationV1().MutatingWebhookConfigurations().List(p.ctx, metav1.ListOptions{})
	}
	if err != nil {
		t.Fatal(err)
	}
	m, err := p.create("m", "x", "0")
	if err != nil || m.Data["a"] != "1+" || m.Data["b"] != "1" || m.Data["c"] != "1+" {
		t.Errorf("created %v, error %v; want a and c asked twice, b once", m, err)
	}
}

// A policy's author is warned about expressions that fail type checking.
func TestPolicyTypes(t *testing.T) {
	p := startPolicies(t)
	p.validating("typed", admissionregistrationv1.ValidatingAdmissionPolicySpec{
		MatchConstraints: concerning(admissionregistrationv1.Create),
		Variables:        []admissionregistrationv1.Variable{{Name: "data", Expression: "object.data"}},
		Validations:      []admissionregistrationv1.Validation{{Expression: "variables.data.a == 'b'"}, {Expression: "object.dada == null", MessageExpression: "string(object.metadata.name)"}},
	})
	w, err := p.AdmissionregistrationV1().ValidatingAdmissionPolicies().Watch(p.ctx, metav1.ListOptions{FieldSelector: "metadata.name=typed"})
	if err != nil {
		t.Fatal(err)
	}
	defer w.Stop()
	for e := range w.ResultChan() {
		status := e.Object.(*admissionregistrationv1.ValidatingAdmissionPolicy).Status
		if status.ObservedGeneration == 0 {
			continue
		}
		if found := status.TypeChecking.ExpressionWarnings; len(found) != 1 || found[0].FieldRef != "spec.validations[1].expression" || !strings.Contains(found[0].Warning, "undefined field 'dada'") {
			t.Errorf("the warnings are %v", found)
		}
		return
	}
	t.Error("nobody checked the types")
}
