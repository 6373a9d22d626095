// Package logs tests the logs add-on in a real cluster.
package logs

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/xebec-io/xebec/bootstrap"
	"github.com/xebec-io/xebec/internal/release"
	"github.com/xebec-io/xebec/internal/testing/longtest"
	"github.com/xebec-io/xebec/test/internal/uptest"
)

var (
	seconds   = flag.Int("logs.seconds", 12, "how long the container writes")
	kills     = flag.Int("logs.kills", 1, "how often the add-on is killed meanwhile")
	expensive = flag.Bool("logs.expensive", false, "also run the most expensive search, which takes 20 s")
)

const linesPerSecond = 20_000

type cluster struct{ *uptest.Cluster }

func start(t testing.TB) *cluster {
	others := slices.DeleteFunc(bootstrap.AddonNames(), func(name string) bool { return name == "logs" })
	c := &cluster{uptest.Start(t, "--masters=1", "--nodes=2", "--disable="+strings.Join(others, ","))}
	c.awaitLogs("", "--system", "--tail=1")
	return c
}

func (c *cluster) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c *cluster) logs(args ...string) ([]byte, error) {
	var stderr bytes.Buffer
	cmd := exec.Command(c.Xebec, append([]string{"logs", "--kubeconfig", c.Kubeconfig}, args...)...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("xebec logs %q: %w: %s", args, err, &stderr)
	}
	return out, nil
}

// awaitLogs waits until all nodes answer a search, and its result contains a text.
func (c *cluster) awaitLogs(want string, args ...string) {
	c.Helper()
	c.Eventually("the search finds "+want, func() error {
		out, err := c.logs(args...)
		if err == nil && !bytes.Contains(out, []byte(want)) {
			err = fmt.Errorf("got %.500q", out)
		}
		return err
	})
}

// addon returns the process of this cluster's add-on on a node, or 0.
func (c *cluster) addon(node string) int {
	dirs, _ := filepath.Glob("/proc/[0-9]*")
	for _, dir := range dirs {
		command, _ := os.ReadFile(dir + "/cmdline")
		cgroups, _ := os.ReadFile(dir + "/cgroup")
		if bytes.HasPrefix(command, []byte("/xebec\x00log-store\x00--node\x00"+node+"\x00")) && bytes.Contains(cgroups, []byte("/"+c.Name+"/")) {
			pid, _ := strconv.Atoi(filepath.Base(dir))
			return pid
		}
	}
	return 0
}

// startWriter starts a pod on node-1 that prints what is written to the returned pipe, with the
// host's cat.
func (c *cluster) startWriter(dir string) (pipe *os.File) {
	fifo := filepath.Join(dir, "fifo")
	c.must(syscall.Mkfifo(fifo, 0o644))
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "writer", Labels: map[string]string{"app": "writer"}}, Spec: corev1.PodSpec{
		NodeName: "node-1", RestartPolicy: corev1.RestartPolicyNever,
		Containers: []corev1.Container{{Name: "cat", Image: release.Image(), Command: []string{"/bin/cat", fifo}, SecurityContext: &corev1.SecurityContext{RunAsUser: new(int64(0))}}},
	}}
	for i, path := range []string{dir, "/bin", "/usr", "/lib", "/lib64"} {
		if _, err := os.Stat(path); err == nil {
			name := fmt.Sprint("v", i)
			pod.Spec.Volumes = append(pod.Spec.Volumes, corev1.Volume{Name: name, VolumeSource: corev1.VolumeSource{HostPath: &corev1.HostPathVolumeSource{Path: path}}})
			pod.Spec.Containers[0].VolumeMounts = append(pod.Spec.Containers[0].VolumeMounts, corev1.VolumeMount{Name: name, MountPath: path, ReadOnly: true})
		}
	}
	_, err := c.API.CoreV1().Pods("default").Create(c.Context(), pod, metav1.CreateOptions{})
	c.must(err)
	c.Eventually("the container reads", func() (err error) {
		pipe, err = os.OpenFile(fifo, os.O_WRONLY|syscall.O_NONBLOCK, 0)
		return err
	})
	return pipe
}

func testLine(i int) string {
	switch {
	case i%50_000 == 7:
		return fmt.Sprintf("%d long %s needle", i, strings.Repeat("0123456789abcdef", 1<<16))
	case i%1000 == 1:
		return fmt.Sprintf("%d Needle \xff\xc3(\x00\x1b[2J", i)
	case i%1000 == 2:
		return ""
	}
	return fmt.Sprintf(`{"n":%d,"status":%d,"path":"/items/%x"}`, i, 200+i%7*50, i*2654435761)
}

// A container writes 20,000 lines a second, while its log is rotated and the add-on is killed. Its
// pod is deleted before the add-on has read the end.
func TestSearchEqualsGrep(t *testing.T) {
	longtest.Mark(t)
	c, dir := start(t), t.TempDir()
	pipe := c.startWriter(dir)
	written, err := os.Create(filepath.Join(dir, "written"))
	c.must(err)
	defer written.Close()
	out := bufio.NewWriterSize(io.MultiWriter(pipe, written), 64<<10)

	const batch = linesPerSecond / 10
	pace := time.NewTicker(time.Second / 10)
	defer pace.Stop()
	batches, n := *seconds*10, 0
	writeBatch := func() {
		<-pace.C
		for range batch {
			fmt.Fprintln(out, testLine(n))
			n++
		}
		c.must(out.Flush())
	}
	rotated := func() bool {
		files, _ := filepath.Glob(c.Dir + "/node-1/data/kubelet/logs/default_writer_*/cat/0.log.*")
		return len(files) > 0
	}
	for i := 1; i <= batches || !rotated(); i++ {
		if writeBatch(); i%(batches/(*kills+1)+1) == 0 {
			if pid := c.addon("node-1"); pid != 0 {
				c.must(syscall.Kill(pid, syscall.SIGKILL))
				t.Logf("killed the add-on after %d lines", n)
			}
		}
		if i > batches+int(10*uptest.Limit.Seconds()) {
			t.Fatal("the log was not rotated")
		}
	}
	c.awaitLogs("", "--tail=1")
	pid := c.addon("node-1")
	if pid == 0 {
		t.Fatal("the add-on's process was not found")
	}
	c.must(syscall.Kill(pid, syscall.SIGSTOP))
	writeBatch()
	fmt.Fprint(out, "the end, without a line break")
	c.must(out.Flush())
	c.must(pipe.Close())
	c.Kubectl("wait", "pod/writer", "--for=jsonpath={.status.phase}=Succeeded", "--timeout", uptest.Limit.String())
	c.Kubectl("delete", "pod", "writer")
	c.Eventually("the kubelet has removed the logs", func() error {
		if left, _ := filepath.Glob(c.Dir + "/node-1/data/kubelet/logs/default_writer_*"); len(left) > 0 {
			return fmt.Errorf("%v is left", left)
		}
		return nil
	})
	c.must(syscall.Kill(pid, syscall.SIGKILL))
	c.awaitLogs("the end", "writer", "--tail=1")

	for _, search := range []struct{ grep, xebec []string }{
		{[]string{""}, []string{"writer"}},
		{[]string{"-F", "needle"}, []string{"--grep=needle"}},
		{[]string{"-iF", "needle"}, []string{"-l", "app=writer", "-i", "--grep=needle"}},
		{[]string{"-E", `"n":[0-9]*77,.*/items/(a|b)`}, []string{"-E", `--grep="n":[0-9]*77,.*/items/(a|b)`}},
		{[]string{"-F", `"status":500`}, []string{"pod/writer", "--field=status=500"}},
	} {
		grep := exec.Command("grep", slices.Concat([]string{"-a"}, search.grep, []string{written.Name()})...)
		grep.Env = []string{"LC_ALL=C"}
		want, err := grep.Output() // fails if nothing matches
		c.must(err)
		got := c.texts(search.xebec...)
		if t.Logf("%q: %d lines", search.xebec, bytes.Count(got, []byte("\n"))); !bytes.Equal(got, want) {
			i := 0
			for i < min(len(got), len(want)) && got[i] == want[i] {
				i++
			}
			t.Errorf("%q differs from grep at byte %d: %.100q, want %.100q", search.xebec, i, got[i:], want[i:])
		}
	}

	c.awaitLogs("Pod/writer Normal Started", "--events", "pod/writer")
	c.awaitLogs(" master-1/master ", "--system", "--node=master-1")
	c.awaitLogs(" node-2/node ", "--system", "-c", "node")

	if *expensive {
		c.testExpensiveSearch()
	}
	c.testFollow()
	c.PowerOff("node-2")
	c.Eventually("a search names the node that is off", func() error {
		if _, err := c.logs("writer", "--tail=1"); !strings.Contains(fmt.Sprint(err), "lines of node node-2 are missing") {
			return fmt.Errorf("got %v", err)
		}
		return nil
	})
}

// testExpensiveSearch runs an expression that is nearly as large as allowed, has no fixed text and
// matches nothing. The node must stop it with a message, and live on.
func (c *cluster) testExpensiveSearch() {
	pid := c.addon("node-1")
	_, err := c.logs("-E", `--grep=(?:.?){990}\p{Greek}`)
	if !strings.Contains(fmt.Sprint(err), "the search was stopped") || c.addon("node-1") != pid {
		c.Fatalf("the most expensive search: %v", err)
	}
	c.Log(err)
}

// testFollow expects the line of a pod that starts while the command follows.
func (c *cluster) testFollow() {
	ctx, cancel := context.WithTimeout(c.Context(), uptest.Limit)
	cmd := exec.CommandContext(ctx, c.Xebec, "logs", "--kubeconfig", c.Kubeconfig, "-f", "--tail=1", "-o", "raw")
	out, err := cmd.StdoutPipe()
	c.must(err)
	c.must(cmd.Start())
	defer func() {
		cancel()
		_ = cmd.Wait() // It was killed.
	}()
	lines := bufio.NewScanner(out)
	expect := func(want string) {
		if lines.Scan(); !strings.HasPrefix(lines.Text(), want) {
			c.Fatalf("following gave %.100q, want %q", lines.Text(), want)
		}
	}
	expect("the end")
	c.Kubectl("run", "version", "--image", release.Image(), "--restart=Never", "--", "--version")
	expect("xebec version")
}

// texts returns the bytes that the matching lines had.
func (c *cluster) texts(args ...string) (texts []byte) {
	out, err := c.logs(append(args, "-o", "json")...)
	c.must(err)
	for encoded := range bytes.Lines(out) {
		var line struct {
			Text string
			Raw  []byte
		}
		if c.must(json.Unmarshal(encoded, &line)); line.Raw == nil {
			line.Raw = []byte(line.Text)
		}
		texts = append(append(texts, line.Raw...), '\n')
	}
	return texts
}
