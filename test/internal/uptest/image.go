package uptest

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"

	"github.com/opencontainers/go-digest"
)

// ImportImage gives the nodes an image made of this machine's files: some programs with their
// libraries, and some other files or directories. It has the user postgres with the ID 999.
func (c *Cluster) ImportImage(name string, programs, others []string) {
	c.Helper()
	libraries, err := exec.Command("ldd", programs...).Output()
	c.must(err)
	files := map[string][]byte{"etc/passwd": []byte("root:x:0:0::/:/bin/sh\npostgres:x:999:999::/:/bin/sh\n")}
	for _, root := range slices.Concat(programs, others, regexp.MustCompile(`/\S+\.so[.0-9]*`).FindAllString(string(libraries), -1)) {
		c.must(filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
			if info, broken := os.Stat(path); err == nil && broken == nil && info.Mode().IsRegular() {
				files[strings.TrimPrefix(path, "/")], err = os.ReadFile(path)
			}
			return err
		}))
	}
	layer := c.tar(files)
	archive := filepath.Join(c.TempDir(), "image.tar")
	c.must(os.WriteFile(archive, c.tar(map[string][]byte{ // the format of `docker save`
		"layer.tar":     layer,
		"config.json":   fmt.Appendf(nil, `{"os":"linux","architecture":%q,"rootfs":{"type":"layers","diff_ids":[%q]}}`, runtime.GOARCH, digest.FromBytes(layer)),
		"manifest.json": fmt.Appendf(nil, `[{"Config":"config.json","RepoTags":[%q],"Layers":["layer.tar"]}]`, name),
	}), 0o644))
	c.Run("image", "import", "--kubeconfig", c.Kubeconfig, archive)
}

// PostgresImage has a shell, initdb and postgres.
const PostgresImage = "volumes.test/postgres:1"

// ImportPostgres gives the nodes PostgresImage, and returns the directory of the programs.
func (c *Cluster) ImportPostgres() string {
	servers, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres")
	if len(servers) == 0 {
		c.Skip("PostgreSQL is not installed: the image is made from the files of Debian's package postgresql")
	}
	bin := filepath.Dir(servers[len(servers)-1])
	lib, share := filepath.Join(bin, "../lib"), filepath.Join("/usr/share/postgresql", filepath.Base(filepath.Dir(bin)))
	c.ImportImage(PostgresImage, []string{"/bin/sh", bin + "/postgres", bin + "/initdb"}, []string{lib + "/plpgsql.so", lib + "/dict_snowball.so", lib + "/amcheck.so", share})
	return bin
}

func (c *Cluster) tar(files map[string][]byte) []byte {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		c.must(w.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(files[name]))}))
		_, err := w.Write(files[name])
		c.must(err)
	}
	c.must(w.Close())
	return archive.Bytes()
}

func (c *Cluster) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}
