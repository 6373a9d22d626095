package volumes

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/internal/testing/treetest"
	"github.com/xebec-io/xebec/internal/wait"
	"github.com/xebec-io/xebec/internal/wellknown/volumeid"
	"github.com/xebec-io/xebec/test/internal/hosttest"
)

var times = flag.Int("volumes.times", 1, "multiplies the data of BenchmarkBackup; above 1, restic is left out")

// BenchmarkBackup times `xebec volume` and restic in turn, on the same files and the same disk. Each
// starts with an empty page cache for the files, and ends when its writes are on the disk.
func BenchmarkBackup(b *testing.B) {
	if _, err := exec.LookPath("restic"); err != nil {
		b.Skip("run `make bench-volume-backup`")
	}
	b.Run("large", func(b *testing.B) { measureBackup(b, 8**times, 256<<20) })
	b.Run("small", func(b *testing.B) { measureBackup(b, 200_000**times, 4<<10) })
}

// halfNoise returns data that compresses to about half, and has no duplicates.
func halfNoise(seed uint64, size int) []byte {
	data := treetest.Noise(seed, size)
	for i := 0; i < size; i += 64 {
		copy(data[i:], "the quick brown fox jumps over a")
	}
	return data
}

func measureBackup(b *testing.B, files, size int) {
	s, scratch := startSite(hosttest.NewSite(b), b.TempDir()), b.TempDir()
	s.createClaim("data", "now", func(c *corev1.PersistentVolumeClaim) {
		c.Spec.Resources.Requests[corev1.ResourceStorage] = *resource.NewQuantity(int64(files*size), resource.BinarySI)
	})
	node, root := s.locate("data")
	name := func(i int) string { return fmt.Sprintf("%s/%d/%d", root, i/500, i) }
	for i := range files {
		s.must(os.MkdirAll(filepath.Dir(name(i)), 0o755))
		s.must(os.WriteFile(name(i), halfNoise(uint64(i), size), 0o644))
	}
	// The memory is what the three processes on the way of the data need beyond their idle state.
	pids := []int{s.process(s.master.Name, "server"), s.process(node, "node"), s.process(node, "volumes")}
	idle := anonymousMemory(pids...)
	restic := func(args ...string) *exec.Cmd {
		c := exec.Command("restic", append(args, "--quiet", "--repo", scratch+"/repository", "--cache-dir", scratch+"/cache")...)
		c.Env, c.Stderr = append(os.Environ(), "RESTIC_PASSWORD=x"), os.Stderr
		s.must(c.Start())
		return c
	}
	s.must(restic("init").Wait())
	compare := func(step, line string, args ...string) {
		s.measure(b, step, func() (func() float64, func()) {
			return func() float64 { return anonymousMemory(pids...) - idle }, func() { s.xebec(line) }
		})
		if *times == 1 {
			s.measure(b, step+"-restic", func() (func() float64, func()) {
				c := restic(args...)
				return func() float64 { return anonymousMemory(c.Process.Pid) }, func() { s.must(c.Wait()) }
			})
		}
	}

	compare("first", "volume backup data", "backup", root)
	random, piece := rand.New(rand.NewPCG(1, 1)), min(size, 1<<20)
	for range files * size / piece / 100 {
		f, err := os.OpenFile(name(random.IntN(files)), os.O_WRONLY, 0)
		s.must(err)
		_, err = f.WriteAt(halfNoise(random.Uint64(), piece), int64(random.IntN(size/piece)*piece))
		s.must(errors.Join(err, f.Close()))
	}
	compare("changed", "volume backup data", "backup", root)
	want := treetest.Describe(b, root)
	if *times > 1 { // The disk need not hold it twice.
		s.must(os.RemoveAll(root))
	}
	s.Eventually("the node reports its free space", func() error {
		c, err := s.API.StorageV1().CSIStorageCapacities("kube-system").Get(s.Context(), volumeid.CapacityName(node, "now"), metav1.GetOptions{})
		if err == nil && c.Capacity.CmpInt64(int64(files*size)) < 0 {
			err = fmt.Errorf("it has %s", c.Capacity)
		}
		return err
	})
	compare("restore", "volume restore --yes data", "restore", "latest", "--target", scratch+"/restored")
	treetest.Check(b, s.dataOf("data"), want)
	b.ReportMetric(0, "ns/op")
}

func (s *site) measure(b *testing.B, step string, start func() (memory func() float64, finish func())) {
	syscall.Sync()
	s.must(os.WriteFile("/proc/sys/vm/drop_caches", []byte("1"), 0))
	ctx, stop := context.WithCancel(b.Context())
	defer stop()
	var sampler sync.WaitGroup
	var peak float64
	began := time.Now()
	memory, finish := start()
	sampler.Go(func() {
		for wait.For(ctx, 50*time.Millisecond) {
			peak = max(peak, memory())
		}
	})
	finish()
	syscall.Sync()
	b.ReportMetric(time.Since(began).Seconds(), step+"-s")
	stop()
	sampler.Wait()
	b.ReportMetric(peak, step+"-MB")
}

var anonymous = regexp.MustCompile(`RssAnon:\s+(\d+)`)

// anonymousMemory returns megabytes. Unlike memorytest.Of, it is cheap, and a process may have ended.
func anonymousMemory(pids ...int) (sum float64) {
	for _, pid := range pids {
		status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		if match := anonymous.FindSubmatch(status); match != nil {
			kibibytes, _ := strconv.ParseFloat(string(match[1]), 64)
			sum += kibibytes * 1024 / 1e6
		}
	}
	return sum
}
