package workertest

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	authenticationv1 "k8s.io/api/authentication/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
)

// credential is something on the worker that the API accepts.
type credential struct {
	user, place string
	config      *rest.Config
	api         *kubernetes.Clientset
}

// collect returns one credential for each user, from the worker's files and from the tokens that these
// can request. A key or mounted Secret that it does not know fails the test.
func (c *Cluster) collect() (all []credential) {
	c.Helper()
	var add func(place string, set func(*rest.Config))
	add = func(place string, set func(*rest.Config)) {
		config := rest.AnonymousClientConfig(c.admin)
		set(config)
		api := kubernetes.NewForConfigOrDie(config)
		user, err := userOf(c.Context(), api)
		if c.must(err); slices.ContainsFunc(all, func(old credential) bool { return old.user == user }) {
			return
		}
		all = append(all, credential{user, place, config, api})
		accounts, err := c.API.CoreV1().ServiceAccounts("").List(c.Context(), metav1.ListOptions{})
		c.must(err)
		for _, a := range accounts.Items {
			if r, err := api.CoreV1().ServiceAccounts(a.Namespace).CreateToken(c.Context(), a.Name, &authenticationv1.TokenRequest{}, metav1.CreateOptions{}); err == nil {
				add("sent to each kubelet", func(config *rest.Config) { config.BearerToken = r.Status.Token })
			}
		}
	}
	read := func(file string) []byte {
		text, err := os.ReadFile(file)
		c.must(err)
		return text
	}
	for _, key := range c.files(worker, filepath.Join(c.Dir, worker, "pki/*.key")) {
		add("`pki/"+filepath.Base(key)+"`", func(config *rest.Config) {
			config.KeyData, config.CertData = read(key), read(strings.TrimSuffix(key, "key")+"crt")
		})
	}
	pods, err := c.API.CoreV1().Pods("").List(c.Context(), metav1.ListOptions{FieldSelector: "spec.nodeName=" + worker})
	c.must(err)
	for _, pod := range pods.Items {
		place := "with its pods"
		if owner := metav1.GetControllerOf(&pod); owner != nil && owner.Kind == "DaemonSet" {
			place = "on every node"
		}
		for _, file := range c.files(worker, "/var/lib/kubelet/pods/"+string(pod.UID)+"/volumes/*/*/[^.]*") {
			switch name := filepath.Base(file); {
			case name == "token":
				add(place, func(config *rest.Config) { config.BearerToken = string(read(file)) })
			case pod.Namespace != metav1.NamespaceDefault && !slices.Contains([]string{"ca.crt", "namespace", "wireguard.key"}, name) && !strings.Contains(file, "/scratch/"):
				c.Errorf("the pod %s has the file %s", pod.Name, file)
			}
		}
	}
	slices.SortFunc(all, func(a, b credential) int { return strings.Compare(a.user, b.user) })
	return all
}

// files returns the files that match a pattern inside a machine.
func (c *Cluster) files(machine, pattern string) []string {
	files, err := filepath.Glob(fmt.Sprintf("/proc/%d/root%s", c.Machine(machine).PID, pattern))
	c.must(err)
	return files
}

func userOf(ctx context.Context, api kubernetes.Interface) (string, error) {
	r, err := api.AuthenticationV1().SelfSubjectReviews().Create(ctx, &authenticationv1.SelfSubjectReview{}, metav1.CreateOptions{})
	return r.Status.UserInfo.Username, err
}

// ofMasters says what each secret file of a master permits.
var ofMasters = map[string]string{
	"apiserver.key":          "answering as the API",
	"ca.key":                 "becoming any user or host",
	"encryption.yaml":        "decrypting the Secrets in the store and in backups",
	"front-proxy-ca.key":     "becoming any user of an aggregated API",
	"front-proxy-client.key": "the same",
	"kubelet-client.key":     "everything on every kubelet",
	"service-account.key":    "becoming any service account",
	"store-ca.key":           "reading and writing the store, and becoming a member",
	"store.key":              "the same",
}

func (c *Cluster) masterTable() string {
	table := "| file in `pki` | permits |\n| --- | --- |\n"
	for _, file := range c.files("master-1", filepath.Join(c.Dir, "master-1/pki/*")) {
		if name := filepath.Base(file); ofMasters[name] != "" {
			table += fmt.Sprintf("| `%s` | %s |\n", name, ofMasters[name])
		} else if !slices.Contains([]string{".crt", ".pub"}, filepath.Ext(name)) {
			c.Errorf("a master has the file %s, which ofMasters does not describe", name)
		}
	}
	return table
}
