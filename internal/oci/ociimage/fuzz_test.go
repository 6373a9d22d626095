package ociimage

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/plugins/content/local"
	"github.com/containerd/platforms"
	"github.com/distribution/reference"
)

const (
	layoutJSON   = `{"imageLayoutVersion":"1.0.0"}`
	indexJSON    = `{"manifests":[{"digest":"sha256:../../a","annotations":{"io.containerd.image.name":"app:1"}}]}`
	manifestJSON = `[{"Config":"config","RepoTags":["app:1","docker.io/library/app:1"],"Layers":["layer"]}]`
	configJSON   = `{"os":"linux","architecture":"` + runtime.GOARCH + `"}`
)

// tarOf returns an archive of files, which are given as name, content, name, content and so on.
func tarOf(t testing.TB, files ...string) []byte {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for ; len(files) > 0; files = files[2:] {
		if err := writeFile(w, files[0], 0o644, []byte(files[1])); err != nil {
			t.Skipf("tar cannot hold the file: %v", err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// load does what Import does before unpacking, with containerd's content store in a directory. It
// checks that no file appears outside the store, and that each image has a unique name in the form
// that pods look up, and is for this platform.
func load(t *testing.T, archive []byte) ([]images.Image, error) {
	const storeDir = "a/b/c/store"
	dir := t.TempDir()
	store, err := local.NewStore(filepath.Join(dir, storeDir))
	if err != nil {
		t.Fatal(err)
	}
	index, readErr := readArchive(t.Context(), freshWrites{boundedReads{store}}, bytes.NewReader(archive))
	err = fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() && !strings.HasPrefix(name, storeDir+"/blobs/") && !strings.HasPrefix(name, storeDir+"/ingest/") {
			t.Errorf("the archive created %s", name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if readErr != nil {
		return nil, readErr
	}
	list, err := namedImages(index)
	if (err == nil) == (len(list) == 0) {
		t.Errorf("%d images and the error %v", len(list), err)
	}
	seen := map[string]bool{}
	for _, image := range list {
		if name, err := reference.ParseDockerRef(image.Name); err != nil || name.String() != image.Name || seen[image.Name] {
			t.Errorf("the name %q is repeated or not normalized: %v, %v", image.Name, name, err)
		}
		seen[image.Name] = true
		if p := image.Target.Platform; p != nil && !platforms.Default().Match(*p) {
			t.Errorf("%s is for %s", image.Name, platforms.Format(*p))
		}
	}
	return list, err
}

// FuzzArchive varies the bytes of an archive. What Write wrote must yield its image.
func FuzzArchive(f *testing.F) {
	var plain, compressed bytes.Buffer
	image := Image{Names: []string{"x.test/a:1"}, Program: program(f), Path: "/a"}
	w := gzip.NewWriter(&compressed)
	if err := errors.Join(Write(&plain, image), Write(w, image), w.Close()); err != nil {
		f.Fatal(err)
	}
	for _, seed := range [][]byte{plain.Bytes(), compressed.Bytes()} {
		f.Add(seed)
		f.Add(seed[:len(seed)/2])
	}
	f.Fuzz(func(t *testing.T, archive []byte) {
		list, err := load(t, archive)
		intact := bytes.Equal(archive, plain.Bytes()) || bytes.Equal(archive, compressed.Bytes())
		if intact && (len(list) != 1 || list[0].Name != image.Names[0]) {
			t.Errorf("an intact archive yields %v, %v", list, err)
		}
	})
}

// FuzzArchiveFiles varies the files in an archive, whose names and sizes tar's checksums keep
// FuzzArchive from changing.
func FuzzArchiveFiles(f *testing.F) {
	f.Add("oci-layout", layoutJSON, "index.json", indexJSON)
	f.Add("manifest.json", manifestJSON, "config", configJSON)
	f.Add("manifest.json", manifestJSON, "config", `{"os":"windows","architecture":"amd64"}`)
	f.Add("manifest.json", `[{"Config":"../../config","RepoTags":["a"]}]`, "../../config", configJSON)
	f.Fuzz(func(t *testing.T, name1, content1, name2, content2 string) {
		_, _ = load(t, tarOf(t, "layer", "x", name1, content1, name2, content2)) // load has the checks
	})
}

func TestDocumentsAreBounded(t *testing.T) {
	padded := func(text string, size int) string { return text + strings.Repeat(" ", size-len(text)) }
	for name, c := range map[string]struct {
		files []string
		want  error
	}{
		"index at the limit":  {[]string{"oci-layout", layoutJSON, "index.json", padded(indexJSON, maxDocumentBytes)}, nil},
		"large index":         {[]string{"oci-layout", layoutJSON, "index.json", padded(indexJSON, maxDocumentBytes+1)}, errLargeDocument},
		"large configuration": {[]string{"manifest.json", manifestJSON, "config", padded(configJSON, maxDocumentBytes+9), "layer", "x"}, errLargeDocument},
		"large layer":         {[]string{"manifest.json", manifestJSON, "config", configJSON, "layer", padded("x", maxDocumentBytes+9)}, nil},
	} {
		if _, err := load(t, tarOf(t, c.files...)); !errors.Is(err, c.want) {
			t.Errorf("%s: error %v, want %v", name, err, c.want)
		}
	}
}
