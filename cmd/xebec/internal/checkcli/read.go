package checkcli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	utilerrors "k8s.io/apimachinery/pkg/util/errors"
	"k8s.io/cli-runtime/pkg/resource"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/tools/pager"

	"github.com/xebec-io/xebec/internal/apis/manifestapi"
	"github.com/xebec-io/xebec/internal/configfile"
)

// readFiles reads files and folders as a master reads its manifests. It decodes the objects as kubectl
// does, so that one without a name or kind does not hide the others in its file.
func readFiles(paths []string) (*input, error) {
	in := &input{fetch: func(string, string, string) (*unstructured.Unstructured, bool) { return nil, false }}
	for _, path := range paths {
		files, err := filesAt(path)
		if err != nil {
			return nil, err
		}
		for _, f := range files {
			in.addFile(f)
		}
	}
	if len(in.objects) > 0 {
		return in, nil
	}
	var causes strings.Builder
	for _, f := range in.unread {
		fmt.Fprintln(&causes, printable(f.Object+": "+f.Message))
	}
	return nil, fmt.Errorf("%sno object was read from %s: render charts and kustomizations first, as in `helm template NAME CHART | xebec check -f -`",
		&causes, strings.Join(paths, ", "))
}

func filesAt(path string) ([]manifestapi.File, error) {
	if path == "-" {
		text, err := configfile.ReadAll(os.Stdin)
		return []manifestapi.File{{Name: "standard input", Text: string(text)}}, err
	}
	if info, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s does not exist: name a file, a directory, or - for standard input", path)
	} else if err == nil && info.IsDir() {
		return manifestapi.ReadFolder(path, path, manifestapi.ReadFile)
	}
	return []manifestapi.File{manifestapi.ReadFile(path, path)}, nil
}

func (in *input) addFile(f manifestapi.File) {
	note := func(v verdict, message string) {
		in.unread = append(in.unread, finding{Verdict: v, Object: f.Name, Message: message})
	}
	if f.Problem != "" {
		note(unchecked, f.Problem)
		return
	} else if err := manifestapi.CheckYAML([]byte(f.Text)); err != nil {
		note(refused, err.Error())
		return
	}
	infos, err := resource.NewLocalBuilder().Unstructured().ContinueOnError().Stream(strings.NewReader(f.Text), f.Name).Flatten().Do().Infos()
	if err != nil {
		for _, e := range utilerrors.Flatten(utilerrors.NewAggregate([]error{err})).Errors() {
			// The error for a document without a kind quotes all of it, and it may have passwords.
			text, _, _ := strings.Cut(e.Error(), " in '")
			note(unchecked, text)
		}
	}
	for _, info := range infos {
		if o, ok := info.Object.(*unstructured.Unstructured); ok {
			in.objects = append(in.objects, &object{Unstructured: o, file: f.Name})
		}
	}
}

// skipped are the resources of a cluster that controllers write, or that are read only on demand.
var skipped = []string{
	"events", "events.events.k8s.io", "endpoints", "endpointslices.discovery.k8s.io", "leases.coordination.k8s.io", "controllerrevisions.apps",
	"nodes", "componentstatuses", "secrets", "customresourcedefinitions.apiextensions.k8s.io",
}

// readCluster lists the built-in kinds and those that there are rules for. Other custom resources
// come along with their controllers.
func readCluster(ctx context.Context, kubeconfig string) (*input, error) {
	config, err := clientcmd.BuildConfigFromFlags("", kubeconfig)
	if err != nil {
		return nil, fmt.Errorf("--kubeconfig: %w", err)
	}
	config.QPS, config.Timeout, config.WarningHandler = -1, time.Minute, rest.NoWarnings{}
	client, err := dynamic.NewForConfig(config)
	if err != nil {
		return nil, err
	}
	lists, err := discovery.NewDiscoveryClientForConfigOrDie(config).ServerPreferredResourcesWithContext(ctx)
	if len(lists) == 0 {
		return nil, fmt.Errorf("ask %s for its resources: %w", config.Host, err)
	}
	in := &input{fetch: func(kind, namespace, name string) (*unstructured.Unstructured, bool) {
		o, err := client.Resource(corev1.SchemeGroupVersion.WithResource(strings.ToLower(kind)+"s")).Namespace(namespace).Get(ctx, name, metav1.GetOptions{})
		return o, err == nil || apierrors.IsNotFound(err)
	}}
	if err != nil {
		in.unread = append(in.unread, finding{Verdict: unchecked, Object: "some API groups", Message: err.Error()})
	}
	builtIn := builtInKinds()
	for _, list := range lists {
		gv, _ := schema.ParseGroupVersion(list.GroupVersion) // The client has parsed it before.
		for _, r := range list.APIResources {
			resource := gv.WithResource(r.Name)
			if !builtIn.hasGroup(gv.Group) && !slices.Contains(knownGroups, gv.Group) || !slices.Contains(r.Verbs, "list") || slices.Contains(skipped, resource.GroupResource().String()) {
				continue
			}
			if err := in.list(ctx, client.Resource(resource)); err != nil {
				in.unread = append(in.unread, finding{Verdict: unchecked, Object: "all " + resource.GroupResource().String(), Message: err.Error()})
			}
		}
	}
	return in, ctx.Err()
}

func (in *input) list(ctx context.Context, client dynamic.ResourceInterface) error {
	page := func(ctx context.Context, o metav1.ListOptions) (runtime.Object, error) { return client.List(ctx, o) }
	return pager.New(page).EachListItemWithAlloc(ctx, metav1.ListOptions{}, func(item runtime.Object) error {
		// The pods of a Deployment would repeat its findings, and most ConfigMaps are only data.
		o := item.(*unstructured.Unstructured)
		repeats := slices.Contains([]string{"Pod", "ReplicaSet", "Job"}, o.GetKind()) && metav1.GetControllerOf(o) != nil
		if !repeats && (o.GetKind() != "ConfigMap" || o.GetNamespace() == metav1.NamespaceSystem || isNginxSettings(o)) {
			o.SetManagedFields(nil)
			in.objects = append(in.objects, &object{Unstructured: o})
		}
		return nil
	})
}
