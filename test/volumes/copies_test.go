package volumes

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	corev1 "k8s.io/api/core/v1"

	"github.com/xebec-io/xebec/internal/apis/volumeapi"
	"github.com/xebec-io/xebec/internal/testing/treetest"
	"github.com/xebec-io/xebec/test/internal/hosttest"
)

// The subtests share a cluster, and each leaves it empty.
func TestCopies(t *testing.T) {
	target := t.TempDir()
	s := startSite(hosttest.NewSite(t), target)
	for _, test := range []struct {
		name string
		run  func(*site)
	}{
		{"restore", (*site).testRestore}, {"schedule", (*site).testSchedule}, {"damage", (*site).testDamage}, {"hooks", (*site).testHooks},
		{"tenant", (*site).testTenant}, {"block", (*site).testBlock}, {"move", (*site).testMove},
		{"kills", (*site).testKillsDuringCopies}, {"standby", (*site).testStandby}, {"remove", (*site).testRemove},
	} {
		t.Run(test.name, func(t *testing.T) {
			defer s.in(t).clear()
			test.run(s.in(t))
		})
	}
}

// change alters a volume, and returns its description.
func (s *site) change(root string, seed uint64) []string {
	treetest.Change(rand.New(rand.NewPCG(seed, 0)), root, 150)
	s.must(os.WriteFile(root+"/noise", treetest.Noise(seed, 100<<10), 0o644))
	return treetest.Describe(s.TB, root)
}

func (s *site) testRestore() {
	s.createClaim("data", "local-fixed")
	s.fails("volume backup data", "has no volume yet")
	s.deploy("data")
	root := s.mounted("data")
	s.must(os.WriteFile(root+"/large", treetest.Noise(0, 8<<20), 0o644))
	monday, first := s.change(root, 1), s.backUp("data")
	tuesday, second := s.change(root, 2), s.backUp("data")
	if b := second.Status.Backup; b.Consistency != volumeapi.Frozen || b.AddedBytes > 4<<20 {
		s.Errorf("the second backup: %+v", b)
	}
	s.xebec("volume list", "data", "Frozen")
	s.xebec("volume list data", first.Name, second.Name)

	node, replaced := s.locate("data")
	s.Kubectl("create", "namespace", "other")
	s.xebec("volume list --target", second.Status.Backup.ID)
	s.xebec("volume restore -n other copy --class local --to " + s.otherThan(node) + " --backup " + second.Status.Backup.ID)
	treetest.Check(s.TB, s.dataOf("other/copy"), tuesday)

	s.createClaim("sourced", "local", func(c *corev1.PersistentVolumeClaim) {
		c.Spec.DataSourceRef = &corev1.TypedObjectReference{APIGroup: new(driverName), Kind: volumeapi.BackupKind, Name: second.Name}
	})
	s.deploy("sourced")
	treetest.Check(s.TB, s.mounted("sourced"), tuesday)

	s.fails("volume restore data", "not confirmed")
	s.xebec("volume restore data --yes --backup "+first.Name, "previous data stays")
	treetest.Check(s.TB, s.mounted("data"), monday)
	_, err := os.Stat(replaced)
	s.must(err)

	// Without the key, this is like another cluster on the same target.
	keys := s.xebec("volume key")
	s.Kubectl("-n", "kube-system", "delete", "secret", volumeapi.KeySecret)
	s.fails("volume backup data", "lacks the backup key")
	s.fails("volume restore again --backup "+first.Name, "lacks the backup key")
	s.apply(keys)
	s.backUp("data")
	s.xebec("volume restore readable --class now --backup " + first.Name)
	treetest.Check(s.TB, s.dataOf("readable"), monday)
}

func (s *site) testSchedule() {
	s.createClaim("data", "now")
	s.change(s.dataOf("data"), 1)
	manual := s.backUp("data")
	s.fails("kubectl annotate pvc/data volumes.xebec.io/backup-shedule=@daily", "has only backup-schedule")
	s.Kubectl("annotate", "pvc/data", "volumes.xebec.io/backup-schedule=@every 24h", "volumes.xebec.io/backup-keep=1")
	for _, year := range []string{"2001", "2002"} {
		s.Kubectl("annotate", "pv", "--all", "--overwrite", "volumes.xebec.io/last-scheduled="+year+"-01-01T00:00:00Z")
		s.shows("kubectl get volumebackup data-"+year+"0102-000000", "Completed")
	}
	s.shows("kubectl get volumebackup data-20010102-000000", "not found")
	s.xebec("volume verify "+manual.Name, "intact")
}

func (s *site) chunksOf(b *volumeapi.Backup) []string {
	files, _ := filepath.Glob(s.target + "/xebec-volumes/*/chunks/" + string(b.Status.Backup.ClaimUID) + "/*/[0-9a-f]*")
	return files
}

func (s *site) testDamage() {
	s.createClaim("data", "now")
	s.must(os.WriteFile(s.dataOf("data")+"/file", treetest.Noise(0, 100<<10), 0o644))
	b := s.backUp("data")
	names := []string{b.Name}
	for _, damage := range []func(string) error{os.Remove, func(f string) error { return os.Truncate(f, 99<<10) }} {
		for _, file := range s.chunksOf(b) {
			if info, err := os.Stat(file); err == nil && info.Size() > 100<<10 {
				s.must(damage(file))
			}
		}
		s.fails("volume verify "+b.Name, "is damaged")
		s.shows("why pvc/data", "is damaged")
		names = append(names, s.backUp("data").Name)
		s.waitFor("volumebackup/"+b.Name, "{.status.phase}", "Completed")
	}
	for _, name := range names {
		s.xebec("volume verify "+name, "intact")
		s.xebec("volume delete-backup --yes " + name)
	}
	if left := s.chunksOf(b); len(left) > 0 {
		s.Errorf("chunks are left: %v", left)
	}
}

func (s *site) testHooks() {
	s.createClaim("data", "local")
	s.deploy("data")
	root := s.mounted("data")
	s.Kubectl("annotate", "pod/data-0", volumeapi.BeforeBackup+"=echo -n 'a&b ' >>/data/log", volumeapi.AfterBackup+`=["sh", "-c", "echo -n after >>/data/log"]`)
	s.xebec("volume restore copy --backup " + s.backUp("data").Name)
	s.Kubectl("annotate", "pod/data-0", "--overwrite", volumeapi.BeforeBackup+"=echo busy >&2; exit 3")
	s.fails("volume backup data", "exit status 3", "busy")
	for dir, want := range map[string]string{s.dataOf("copy"): "a&b ", root: "a&b afterafter"} {
		if got, err := os.ReadFile(dir + "/log"); string(got) != want {
			s.Errorf("got %q, want %q: %v", got, want, err)
		}
	}
}

// Wildcards in one namespace give no access to the data of another.
func (s *site) testTenant() {
	s.createClaim("data", "now")
	s.locate("data")
	b := s.backUp("data")
	s.Kubectl("create", "rolebinding", "tenant", "--clusterrole=cluster-admin", "--user=tenant")
	file := s.TempDir() + "/backup.yaml"
	s.must(os.WriteFile(file, []byte(`{apiVersion: volumes.xebec.io/v1alpha1, kind: VolumeBackup, metadata: {name: b}, spec: {id: `+b.Status.Backup.ID+`}}`), 0o600))
	for line, want := range map[string]string{
		"create -f " + file: "takes the role cluster-admin",
		"annotate volumebackup/" + b.Name + " " + volumeapi.DeleteData + "=true":                                  "takes the role cluster-admin",
		"patch volumebackup/" + b.Name + ` --subresource=status --type=merge -p {"status":{"backup":{"id":"x"}}}`: "takes the role cluster-admin",
		"patch volumebackup/" + b.Name + ` --type=merge -p {"spec":{"claim":null,"id":"x"}}`:                      "immutable",
		`patch pvc/data -p {"spec":{"storageClassName":"local"}}`:                                                 "immutable",
		"get --raw " + volumeapi.CatalogPath:                                                                      "Forbidden",
	} {
		s.fails("kubectl --as=tenant "+line, want)
	}
	s.fails(`kubectl --as=system:xebec-volumes --as-group=system:masters patch pvc/data -p {"spec":{"storageClassName":"local"}}`, "immutable")
	s.createClaim("thief", "now", func(c *corev1.PersistentVolumeClaim) { c.Spec.VolumeName = "pvc-" + string(b.Status.Backup.ClaimUID) })
	s.fails("volume backup thief", "has no volume")
}

func (s *site) testBlock() {
	s.apply(`{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: raw}, provisioner: volumes.xebec.io, parameters: {type: fixed}}`)
	s.createClaim("disk", "raw", func(c *corev1.PersistentVolumeClaim) { c.Spec.VolumeMode = new(corev1.PersistentVolumeBlock) })
	node, image := s.locate("disk")
	want := make([]byte, 40<<20)
	copy(want[12345:], treetest.Noise(1, 2<<20))
	s.must(os.WriteFile(image, want[:32<<20], 0o600))
	b := s.backUp("disk")
	s.fails("volume restore small --size 8Mi --backup "+b.Name, "at least that size")
	s.fails("volume move disk --class local", "cannot have volumeMode Block")
	s.xebec("volume restore larger --size 40Mi --backup " + b.Name)
	s.xebec("volume move disk --to " + s.otherThan(node))
	for claim, want := range map[string][]byte{"disk": want[:32<<20], "larger": want} {
		if got, err := os.ReadFile(s.dataOf(claim)); !bytes.Equal(got, want) {
			s.Errorf("%s has other data, of %d bytes: %v", claim, len(got), err)
		}
	}
}

func (s *site) testMove() {
	s.createClaim("data", "local")
	s.createClaim("log", "local-fixed")
	s.deploy("data", "log")
	want := s.change(s.mounted("data"), 1)
	node, _ := s.locate("data")
	to := s.otherThan(node)
	s.fails("volume move data --to nowhere", "there is no node")
	s.fails("volume move data --to "+node, "has the volume already")
	s.fails("volume move data --to "+to, "also needs claim log")
	s.xebec("volume move data log --to "+to, "Claim data is on "+to, "Claim log is on "+to)
	treetest.Check(s.TB, s.mounted("data"), want)

	s.apply(`{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: ssd}, provisioner: volumes.xebec.io, parameters: {type: fixed, pool: ssd}, allowVolumeExpansion: true}`)
	s.must(os.MkdirAll(s.pool(to)+"/pools/ssd", 0o700))
	s.Kubectl("create", "poddisruptionbudget", "data", "--selector=app=data", "--min-available=1")
	s.waitFor("pdb/data", "{.status.currentHealthy}", "1")
	s.shows("volume move data --class ssd", "disruption budget") // once the node reports the pool
	s.xebec("volume move data --class ssd --force")
	treetest.Check(s.TB, s.mounted("data"), want)
	s.Kubectl("delete", "pdb/data")
	s.Kubectl("patch", "pvc/data", "-p", `{"spec":{"resources":{"requests":{"storage":"48Mi"}}}}`)
	s.Eventually("the new pool has the expanded volume", func() error {
		images, _ := filepath.Glob(s.pool(to) + "/pools/ssd/volumes/*/data")
		if len(images) == 1 {
			if info, err := os.Stat(images[0]); err != nil || info.Size() == 48<<20 {
				return err
			}
		}
		return errors.New("it has not")
	})
	s.xebec("kubectl get pvc/data", "ssd")
}

// refreshStandby makes a refresh due, and waits for it.
func (s *site) refreshStandby(claim string) {
	s.Helper()
	s.shows("kubectl get volumestandby "+claim, "Frozen")
	s.Kubectl("patch", "volumestandby", claim, "--subresource=status", "--type=merge", "-p", `{"status":{"time":"2001-01-01T00:00:00Z","consistency":null}}`)
	s.Kubectl("annotate", "volumestandby", claim, "--overwrite", fmt.Sprint("look=", rand.Int()))
	s.shows("kubectl get volumestandby "+claim, "Frozen")
}

func (s *site) testStandby() {
	s.createClaim("data", "local-fixed")
	s.deploy("data")
	s.change(s.mounted("data"), 1)
	s.backUp("data")
	s.fails("volume promote --yes data", "no complete standby copy")
	s.Kubectl("annotate", "pvc/data", "volumes.xebec.io/standby-every=1h")
	s.refreshStandby("data")
	want := s.change(s.mounted("data"), 2)
	s.refreshStandby("data")
	s.change(s.mounted("data"), 3)
	s.fails("volume promote --yes data", "still has the volume")

	node, old := s.locate("data")
	s.host(node).PowerOff()
	s.fails("volume restore --yes data", "would overwrite")
	s.xebec("volume promote --yes data", "old)", "is on "+s.otherThan(node))
	treetest.Check(s.TB, s.mounted("data"), want)
	want = s.change(s.mounted("data"), 4)

	s.host(node).PowerOn()
	s.host(node).Run("xebec start")
	s.shows("volume list", "Frozen, on "+node)
	treetest.Check(s.TB, s.mounted("data"), want)
	_, err := os.Stat(old)
	s.must(err)

	// The second loss is of a node that has not been ready for long.
	s.Kubectl("annotate", "pvc/data", "volumes.xebec.io/promote-after=1m")
	lost := s.host(s.otherThan(node))
	lost.PowerOff()
	s.Kubectl("patch", "node", lost.Name, "--subresource=status", "-p", `{"status":{"conditions":[{"type":"Ready","status":"Unknown","lastTransitionTime":"2001-01-01T00:00:00Z"}]}}`)
	s.shows("kubectl get pods -o wide", node)
	treetest.Check(s.TB, s.mounted("data"), want)
	lost.PowerOn()
	lost.Run("xebec start")
}

func (s *site) testRemove() {
	s.createClaim("data", "local")
	s.deploy("data")
	want := s.change(s.mounted("data"), 1)
	node, _ := s.locate("data")
	s.fails("remove "+node, "--move-volumes")
	s.xebec("remove --yes --move-volumes " + node)
	treetest.Check(s.TB, s.mounted("data"), want)
}
