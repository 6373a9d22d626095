// Package volumecli does the work of `xebec volume`. It creates the objects of package volumeapi with
// the user's permissions, and waits for the masters to carry them out.
package volumecli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/dustin/go-humanize"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/duration"
	"k8s.io/client-go/kubernetes"
	"sigs.k8s.io/yaml"

	"github.com/xebec-io/xebec/internal/apis/volumeapi"
	"github.com/xebec-io/xebec/internal/kube/notfound"
)

// Session is one command's access to a namespace.
type Session struct {
	API       kubernetes.Interface
	Namespace string
	Out       io.Writer
	// Confirm is called after an effect that loses data has been written to Out.
	Confirm func() error
}

func (s Session) clients() volumeapi.Clients { return volumeapi.NewClients(s.API) }

// printf keeps a message of a node or a container from controlling the terminal.
func (s Session) printf(format string, args ...any) {
	fmt.Fprintln(s.Out, strings.Map(func(r rune) rune {
		if unicode.IsControl(r) && r != '\t' {
			return ' '
		}
		return r
	}, fmt.Sprintf(format, args...)))
}

// claim also takes the forms that kubectl prints.
func (s Session) claim(ctx context.Context, name string) (*corev1.PersistentVolumeClaim, error) {
	return s.API.CoreV1().PersistentVolumeClaims(s.Namespace).Get(ctx, claimName(name), metav1.GetOptions{})
}

func claimName(name string) string {
	return strings.TrimPrefix(strings.TrimPrefix(name, "pvc/"), "persistentvolumeclaim/")
}

func size(bytes int64) string  { return humanize.IBytes(uint64(max(bytes, 0))) }
func age(t metav1.Time) string { return duration.HumanDuration(max(time.Since(t.Time), 0)) }

// describe says how old a copy is, and what it is worth.
func describe(m volumeapi.Moment) string {
	text := fmt.Sprintf("%s (%s old)", m.Time.UTC().Format(time.RFC3339), age(m.Time))
	if m.Consistency == volumeapi.Inconsistent {
		text += ". Its files were in use, and may not fit together"
	}
	return text
}

// await prints the messages of a backup until done accepts it.
func (s Session) await(ctx context.Context, b *volumeapi.Backup, done func() bool) error {
	last := b.Status.Message
	return s.clients().Backups.Await(ctx, b, func() bool {
		if message := b.Status.Message; message != last && message != "" && !done() {
			last = message
			s.printf("%s: %s", b.Name, message)
		}
		return done()
	})
}

func (s Session) createBackup(ctx context.Context, prefix string, spec volumeapi.BackupSpec) (*volumeapi.Backup, error) {
	b := &volumeapi.Backup{ObjectMeta: metav1.ObjectMeta{Namespace: s.Namespace, GenerateName: prefix + "-"}, Spec: spec}
	err := s.clients().Backups.Create(ctx, b)
	if notfound.Object(err) {
		err = fmt.Errorf("%w: run `kubectl create namespace %s`", err, s.Namespace)
	} else if err == nil {
		err = s.await(ctx, b, func() bool { return b.Status.Phase.Final() })
	}
	if err == nil && b.Status.Phase == volumeapi.Failed {
		if err = fmt.Errorf("backup %s has failed: %s", b.Name, b.Status.Message); !b.Status.InHooks { // The user has seen it, so `xebec why` need not.
			err = errors.Join(err, s.clients().Backups.Delete(ctx, b))
		}
	}
	return b, err
}

// backup returns the object with a name, or one for an ID on the target.
func (s Session) backup(ctx context.Context, nameOrID string) (*volumeapi.Backup, error) {
	if !strings.Contains(nameOrID, "/") {
		b, err := s.clients().Backups.Get(ctx, s.Namespace, nameOrID)
		if notfound.Object(err) {
			err = fmt.Errorf("namespace %s has no backup %s: see `xebec volume list CLAIM`", s.Namespace, nameOrID)
		}
		return b, err
	}
	list, err := s.clients().Backups.List(ctx, s.Namespace)
	if i := slices.IndexFunc(list, func(b *volumeapi.Backup) bool { return b.Status.Backup.ID == nameOrID }); i >= 0 {
		return list[i], nil
	} else if err != nil {
		return nil, err
	}
	return s.createBackup(ctx, "imported", volumeapi.BackupSpec{ID: nameOrID})
}

// BackUp backs claims up, one after the other.
func (s Session) BackUp(ctx context.Context, claims []string) (failure error) {
	for _, name := range claims {
		b, err := s.createBackup(ctx, claimName(name), volumeapi.BackupSpec{Claim: claimName(name)})
		if failure = errors.Join(failure, err); err == nil {
			stored := b.Status.Backup
			s.printf("Backup %s has the state of %s. It holds %s, and has added %s to the target.", b.Name, describe(stored.Moment), size(stored.Bytes), size(stored.AddedBytes))
			if stored.Sequence == 0 {
				s.printf("Without this cluster, a restore needs its recovery key or the output of `xebec volume key`.")
			}
		}
	}
	return failure
}

// request sets an annotation, and waits until the masters have removed it.
func (s Session) request(ctx context.Context, b *volumeapi.Backup, annotation string) error {
	if err := s.clients().Backups.Annotate(ctx, b, annotation); err != nil {
		return err
	}
	return s.await(ctx, b, func() bool { return b.Annotations[annotation] == "" })
}

// Verify has all of a backup read.
func (s Session) Verify(ctx context.Context, name string) error {
	b, err := s.backup(ctx, name)
	if err == nil {
		err = s.request(ctx, b, volumeapi.Verify)
	}
	if err != nil {
		return err
	} else if b.Status.Phase != volumeapi.Completed {
		return fmt.Errorf("%s\nThe next `xebec volume backup` of its claim is complete, and mends older backups where it can", b.Status.Message)
	}
	s.printf("Backup %s was read, and is intact.", b.Name)
	return nil
}

// DeleteBackup deletes a backup from the target.
func (s Session) DeleteBackup(ctx context.Context, name string) error {
	s.printf("Backup %s will be deleted from the target, even if it is its claim's last one.", name)
	if err := s.Confirm(); err != nil {
		return err
	}
	b, err := s.backup(ctx, name)
	if err != nil {
		return err
	}
	if err := s.request(ctx, b, volumeapi.DeleteData); !notfound.Object(err) {
		return err
	}
	s.printf("It is deleted.")
	return nil
}

// Keys prints the keys of the backups as Secrets, with names under which they only serve for reading.
func (s Session) Keys(ctx context.Context) error {
	list, err := s.API.CoreV1().Secrets(metav1.NamespaceSystem).List(ctx, metav1.ListOptions{FieldSelector: "type=" + string(volumeapi.KeyType)})
	if err != nil {
		return err
	} else if len(list.Items) == 0 {
		return errors.New("the cluster has no key yet: its first `xebec volume backup` makes one")
	}
	for _, secret := range list.Items {
		if secret.Name == volumeapi.KeySecret {
			secret.Name += "-" + string(secret.UID)
		}
		secret.APIVersion, secret.Kind, secret.ObjectMeta = "v1", "Secret", metav1.ObjectMeta{Namespace: secret.Namespace, Name: secret.Name}
		text, _ := yaml.Marshal(secret) // Its types cannot fail.
		if _, err := fmt.Fprintf(s.Out, "---\n%s", text); err != nil {
			return err
		}
	}
	return nil
}
