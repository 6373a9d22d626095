package keys

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/test/internal/hosttest"
)

// Restoring after the rotations shows that backups follow the keys.
func TestRotateAndRestore(t *testing.T) {
	s := hosttest.NewSite(t)
	target := filepath.Join(s.Dir, "backups")
	c := start(s, "mkdir /etc/xebec; echo 'backup: "+target+"' > /etc/xebec/config.yaml")
	firstKey := c.recoveryKey
	c.rotateAll()
	if *long {
		c.rotateWithoutNode()
	}
	fresh := s.AddHost()
	fresh.Fails("echo "+firstKey+" | xebec init --recovery-key-file - --restore "+target, "the recovery key does not fit")
	fresh.Fails("echo "+c.recoveryKey+" | xebec init --recovery-key-file - --restore "+target, "still runs at")
	fresh.Run("test ! -e /var/lib/xebec")
	c.loseAndRestore(fresh, target, "")
}

func TestRestoreFromBucket(t *testing.T) {
	if !*long {
		t.Skip("run `make test-keys`")
	}
	s := hosttest.NewSite(t)
	target := s.Bucket(t)
	const credentials = hosttest.BucketCredentials
	c := start(s, credentials+"; mkdir /etc/xebec; echo 'backup: \""+target+"\"' > /etc/xebec/config.yaml")
	c.masters[0].AwaitBackup()
	moment := time.Now()
	time.Sleep(3 * time.Second) // A time selects a state only to within about two seconds.
	c.masters[0].Run("xebec kubectl delete secret password")
	fresh := s.AddHost()
	fresh.Run(credentials)
	c.loseAndRestore(fresh, target, "--time "+moment.Format(time.RFC3339Nano))
}

// loseAndRestore wipes all masters, and restores on a host with another name and address.
func (c *cluster) loseAndRestore(fresh *hosttest.Host, target, flags string) {
	running, workstation := container(c.masters[0]), c.saveKubeconfig("survivor")
	token := c.podFile("token")
	oldToken, err := token()
	c.Must(err)
	c.masters[0].AwaitBackup()
	for _, m := range c.masters {
		m.PowerOff()
	}
	for _, m := range c.masters {
		m.Reinstall()
	}
	keyFile := filepath.Join(c.Dir, "key.txt")
	c.Must(os.WriteFile(keyFile, []byte("\ufeffOur key:\r\n"+strings.ToLower(c.recoveryKey)+"\r\n"), 0o600))
	restore := fmt.Sprintf("xebec init --restore '%s' --recovery-key-file %s %s", target, keyFile, flags)
	out := fresh.Run(restore, "1 of ", "nodes have reconnected")
	c.Log(out)
	if recoveryKey.MatchString(out) {
		c.Error("the restored cluster has another recovery key")
	}
	fresh.Run("xebec kubectl get secret password -o jsonpath='{.data.value}' | base64 -d", "first")
	fresh.Run("xebec kubectl --tls-server-name cluster.example.com get service kubernetes", "10.100.0.1")
	fresh.Run("xebec kubectl --kubeconfig "+workstation+" --server https://"+fresh.Address.String()+":6443 get nodes", c.node.Name)
	fresh.Run("xebec kubectl run after --image " + release.Image() + ` --overrides '{"spec":{"nodeName":"` + c.node.Name + `"}}' -- hello`)
	fresh.Shows("xebec kubectl get pod after", "Running")
	if now := container(fresh); now != running {
		c.Errorf("the container was %s and is %s", running, now)
	}
	c.Eventually("the pod gets a token of the restored key", func() error {
		if now, err := token(); err != nil || bytes.Equal(now, oldToken) {
			return fmt.Errorf("it is the old one: %v", err)
		}
		return nil
	})
	fresh.Shows("xebec status", "can be restored") // The setting backup is restored too.
	fresh.Run(restore, "keeps the data")
	fresh.Run("xebec kubectl get pod after")

	asMaster, _ := c.JoinLines(out)
	fresh.Run("xebec remove --yes --force " + c.masters[1].Name)
	c.masters[1].Run(asMaster + " --no-node")
	c.masters[1].Run("xebec kubectl get secret password")
}
