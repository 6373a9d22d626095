package recovery

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/bootstrap/internal/certs"
)

// FuzzKey checks that every key is found in any text around it, and its public half in its file.
func FuzzKey(f *testing.F) {
	f.Add([]byte{}, "")
	f.Add([]byte("\xff\x00 key"), "Keep it:\r\n\xff ß 018=")
	f.Add([]byte{1}, Key{2}.String())
	f.Add([]byte{1}, keyPrefix+"AAAAAAA=")
	f.Fuzz(func(t *testing.T, raw []byte, text string) {
		key, err := ParseKey(text)
		if err != nil {
			copy(key[:], raw)
		}
		saved := key.String() + text
		if !strings.Contains(strings.ToUpper(text), keyPrefix) {
			saved = text + saved
		}
		if got, err := ParseKey(saved); err != nil || got != key {
			t.Errorf("%q: got %s, %v", saved, got, err)
		}
		if got, err := ParsePublic(key.PublicFile()); err != nil || *got != *key.public() {
			t.Errorf("public half of %s: got %x, %v", key, got, err)
		}
	})
}

// FuzzKit checks that every kit opens unchanged with its key, and not with another.
func FuzzKit(f *testing.F) {
	f.Add([]byte(`{"name":"a","secrets":{}}`))
	f.Add([]byte(`{"name":"a","secrets":{"ca.key":"YQ=="},"podRange":"10.244.0.0/16,fd00::/56","serviceRange":"10.96.0.0/16",` +
		`"masters":["10.0.0.1:6443","["],"files":{"/etc/a":"YQ=="},"host":{"address":"10.0.0.1","storeToken":"t","disabled":["logs"]}}`))
	key, other := Key{1: 1}, Key{1: 2}
	f.Fuzz(func(t *testing.T, text []byte) {
		var kit Kit
		if json.Unmarshal(text, &kit) != nil || kit.Secrets == nil {
			t.Skip("not a kit")
		}
		kit.Secrets[certs.RecoveryFile] = key.PublicFile()
		value, err := kit.Seal()
		if err != nil {
			t.Fatal(err)
		}
		stored := []kv.KeyValue{{Value: value}}
		opened, err := Open(stored, key, "")
		want, _ := json.Marshal(&kit)
		if got, _ := json.Marshal(opened); err != nil || !bytes.Equal(got, want) {
			t.Errorf("got %s, %v; want %s", got, err, want)
		}
		if _, err := Open(stored, other, ""); err == nil || !strings.Contains(err.Error(), "does not fit") {
			t.Errorf("with another key: %v", err)
		}
	})
}

// FuzzOpen stores any value after an intact kit. Open must return that kit, unless the value claims
// a later format or later secrets.
func FuzzOpen(f *testing.F) {
	key := Key{1: 1}
	kit := &Kit{Name: "a", Secrets: certs.Secrets{certs.RecoveryFile: key.PublicFile()}, Masters: []string{"10.0.0.1:6443"}}
	intact, err := kit.Seal()
	if err != nil {
		f.Fatal(err)
	}
	for _, seed := range []string{
		string(intact), string(intact[:50]), "", "null", "{}", `{"version":2}`, `{"version":1,"box":"YQ=="}`, `{"version":1,"generation":1}`,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, value []byte) {
		var claim sealed
		wantErr := ""
		switch err := json.Unmarshal(value, &claim); {
		case err == nil && claim.Version > version:
			wantErr = "use the release that wrote them"
		case err == nil && claim.Version == version && claim.Generation > 0:
			wantErr = "does not fit"
		}
		got, err := Open([]kv.KeyValue{{Value: intact, ModRevision: 2}, {Value: value, ModRevision: 3}}, key, "")
		switch {
		case err != nil && (wantErr == "" || !strings.Contains(err.Error(), wantErr)):
			t.Errorf("error %q, want %q", err, wantErr)
		case err == nil && !reflect.DeepEqual(got, kit):
			t.Errorf("got %+v, want %+v", got, kit)
		}
	})
}
