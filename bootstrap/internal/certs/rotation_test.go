package certs

import (
	"crypto/x509"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
	"time"

	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/tools/clientcmd/api"
	"k8s.io/client-go/util/cert"

	"github.com/xebec-io/xebec/internal/apis/rotation"
	"github.com/xebec-io/xebec/internal/pki"
)

func advance(t *testing.T, dir string, subject rotation.Subject) {
	t.Helper()
	s, err := ReadSecrets(dir)
	must(t, err)
	s, err = s.Advance(subject, start)
	must(t, err)
	must(t, s.Write(dir), testMaster.Renew(dir, nil, start), RenewAdmin(dir, dir, time.Hour, start))
}

func verifies(t *testing.T, chain, cas string) bool {
	t.Helper()
	list, err := cert.ParseCertsPEM([]byte(chain))
	must(t, err)
	options := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), CurrentTime: start, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	options.Roots.AppendCertsFromPEM([]byte(cas))
	options.Intermediates.AppendCertsFromPEM([]byte(chain))
	_, err = list[0].Verify(options)
	return err == nil
}

func TestEachStageAcceptsItsNeighbors(t *testing.T) {
	dir := newMasterDir(t)
	stages := []map[string]string{snapshot(t, dir)}
	for range 3 {
		advance(t, dir, rotation.CAs)
		stages = append(stages, snapshot(t, dir))
	}
	for _, l := range append(testMaster.leaves(), adminLeaves()...) {
		for holder := range stages {
			for verifier := range stages {
				want := holder >= 2 || verifier < 3
				if got := verifies(t, stages[holder][l.name+".crt"], stages[verifier][l.ca+".crt"]); got != want {
					t.Errorf("%s of stage %d at a host in stage %d: accepted is %v", l.name, holder, verifier, got)
				}
			}
		}
		if read(t, dir, l.name); stages[0][l.name+".key"] == stages[3][l.name+".key"] {
			t.Errorf("%s has kept its key", l.name)
		}
	}
}

func TestAClientCanMissThreeRotations(t *testing.T) {
	dir := newMasterDir(t)
	original := snapshot(t, dir)["ca.crt"]
	for missed := 1; missed <= 4; missed++ {
		for range 3 {
			advance(t, dir, rotation.CAs)
		}
		if got := verifies(t, snapshot(t, dir)["apiserver.crt"], original); got != (missed <= 3) {
			t.Errorf("after %d rotations, accepted is %v", missed, got)
		}
	}
}

func TestAnInterruptedWriteIsCompleted(t *testing.T) {
	dir := newMasterDir(t)
	old, err := ReadSecrets(dir)
	must(t, err)
	next, err := old.Advance(rotation.CAs, start)
	must(t, err)
	text, err := json.Marshal(next)
	must(t, err, os.WriteFile(filepath.Join(dir, pendingFile), text, 0o600), os.WriteFile(filepath.Join(dir, "ca.key"), next["ca.key"], 0o600))
	// An earlier generation, as from a master that is behind, does not undo it.
	must(t, old.Write(dir))
	got, err := ReadSecrets(dir)
	must(t, err)
	if _, pending := snapshot(t, dir)[pendingFile]; pending || !got.Equal(next) {
		t.Errorf("pending is %v, and these differ: %v", pending, got.Differences(next))
	}
}

func TestKubeconfigFollowsARotation(t *testing.T) {
	dir, file := newMasterDir(t), filepath.Join(t.TempDir(), "config")
	own, foreign := snapshot(t, dir), snapshot(t, newMasterDir(t))["ca.crt"]
	config := api.NewConfig()
	config.AuthInfos["admin"] = &api.AuthInfo{ClientCertificateData: []byte(own["admin.crt"]), ClientKeyData: []byte(own["admin.key"])}
	// The first is padded so that its base64 is a prefix of the second's.
	ca := own["ca.crt"] + "\n\n"[:(3-len(own["ca.crt"])%3)%3]
	for name, cas := range map[string]string{"ours": ca, "both": ca + foreign, "theirs": foreign} {
		config.Clusters[name] = &api.Cluster{CertificateAuthorityData: []byte(cas)}
	}
	must(t, clientcmd.WriteToFile(*config, file))
	for range 3 {
		advance(t, dir, rotation.CAs)
		must(t, RenewKubeconfig(file, dir, time.Hour, start))
	}
	config, err := clientcmd.LoadFromFile(file)
	must(t, err)
	ca = snapshot(t, dir)["ca.crt"]
	for name, want := range map[string]string{"ours": ca, "both": ca + foreign, "theirs": foreign} {
		if got := string(config.Clusters[name].CertificateAuthorityData); got != want {
			t.Errorf("cluster %s has\n%s\nwant\n%s", name, got, want)
		}
	}
	admin := pki.Pair{Cert: config.AuthInfos["admin"].ClientCertificateData, Key: config.AuthInfos["admin"].ClientKeyData}
	if _, err := admin.TLS(); err != nil || !verifies(t, string(admin.Cert), ca) || string(admin.Key) == own["admin.key"] {
		t.Errorf("the administrator has no new key with a certificate of the new CA: %v", err)
	}
}
