package remote

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"
)

// unverifiedMark is the comment of a line in known_hosts that was added without asking the user. The
// line detects a change of the key, but a later run must not take it for the user's word.
const unverifiedMark = "xebec-unverified"

// hostKeys is what the user knows about the keys of one host.
type hostKeys struct {
	options options
	check   ssh.HostKeyCallback
	known   []knownKey
	// accepted is the key of the first key exchange. Later ones on the connection repeat it.
	accepted ssh.PublicKey
	// untrusted is Target.Untrusted. unverified is set if the key was accepted without the user's
	// knowledge, in this run or an earlier one.
	untrusted, unverified bool
}

type knownKey struct {
	key    ssh.PublicKey
	source string // file:line
	isCA   bool
}

func newHostKeys(o options, t Target) (*hostKeys, error) {
	pinned := t.HostKey
	k := &hostKeys{options: o, untrusted: t.Untrusted, unverified: t.Untrusted && pinned != ""}
	var lines, sources []string
	if pinned != "" {
		lines, sources = []string{knownhosts.Normalize(o.keyAddress()) + " " + pinned}, []string{"host-key in the cluster file"}
	}
	for _, name := range append(o.files("userknownhostsfile"), o.files("globalknownhostsfile")...) {
		if pinned != "" {
			break
		}
		text, err := os.ReadFile(o.path(name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		for i, line := range strings.Split(string(text), "\n") {
			// ssh skips a line that it cannot parse, whereas knownhosts would reject the file.
			if _, _, _, _, _, err := ssh.ParseKnownHosts([]byte(line)); err == nil {
				lines, sources = append(lines, strings.TrimSpace(line)), append(sources, fmt.Sprintf("%s:%d", o.path(name), i+1))
			}
		}
	}
	var err error
	if k.check, err = parseKnownHosts(lines); err != nil {
		return nil, fmt.Errorf("read the known hosts: %w", err)
	}
	// The error for a key that no host has lists the keys that this one is known by.
	nobody, _ := ssh.NewPublicKey(make(ed25519.PublicKey, ed25519.PublicKeySize)) // the size is right
	if mismatch, ok := errors.AsType[*knownhosts.KeyError](k.lookUp(nobody)); ok {
		for _, w := range mismatch.Want {
			k.known = append(k.known, knownKey{w.Key, sources[w.Line-1], strings.HasPrefix(lines[w.Line-1], "@cert-authority")})
			k.unverified = k.unverified || strings.HasSuffix(lines[w.Line-1], " "+unverifiedMark)
		}
	}
	return k, nil
}

func parseKnownHosts(lines []string) (ssh.HostKeyCallback, error) {
	f, err := os.CreateTemp("", "xebec-known-hosts-") // the library reads only files
	if err != nil {
		return nil, err
	}
	defer os.Remove(f.Name())
	_, err = f.WriteString(strings.Join(lines, "\n"))
	if err = errors.Join(err, f.Close()); err != nil {
		return nil, err
	}
	return knownhosts.New(f.Name())
}

func (k *hostKeys) lookUp(key ssh.PublicKey) error {
	return k.check(k.options.keyAddress(), &net.TCPAddr{}, key)
}

// algorithms puts the types of the known keys first. A host has keys of several types, and would
// otherwise present one that the user has never seen, which looks like a changed key.
func (k *hostKeys) algorithms() []string {
	var list []string
	for _, known := range k.known {
		switch {
		case known.isCA:
			list = append(list, ssh.CertAlgoED25519v01, ssh.CertAlgoECDSA256v01, ssh.CertAlgoECDSA384v01,
				ssh.CertAlgoECDSA521v01, ssh.CertAlgoRSASHA512v01, ssh.CertAlgoRSASHA256v01)
		case known.key.Type() == ssh.KeyAlgoRSA:
			list = append(list, ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256)
		default:
			list = append(list, known.key.Type())
		}
	}
	return append(list, ssh.KeyAlgoED25519, ssh.KeyAlgoECDSA256, ssh.KeyAlgoECDSA384, ssh.KeyAlgoECDSA521, ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256)
}

// verify accepts a known key. It accepts an unknown one only if the user agrees, now or by
// StrictHostKeyChecking, and says so. It never accepts a changed one.
func (d *Dialer) verify(ctx context.Context, k *hostKeys, key ssh.PublicKey) error {
	if k.accepted != nil && bytes.Equal(k.accepted.Marshal(), key.Marshal()) {
		return nil
	}
	err := k.lookUp(key)
	if certificate, ok := key.(*ssh.Certificate); ok && err != nil && k.lookUp(certificate.Key) == nil {
		err = nil
	}
	if _, unknown := errors.AsType[*knownhosts.KeyError](err); unknown && k.accepted == nil {
		err = d.trust(ctx, k, key)
	}
	if err == nil {
		k.accepted = key
	}
	return err
}

func (d *Dialer) trust(ctx context.Context, k *hostKeys, key ssh.PublicKey) error {
	name := knownhosts.Normalize(k.options.keyAddress())
	fingerprint := key.Type() + " " + ssh.FingerprintSHA256(key)
	if i := slices.IndexFunc(k.known, func(known knownKey) bool { return !known.isCA }); i >= 0 {
		return fmt.Errorf("the host key of %s has changed: it is now %s, which differs from %s. Someone may be intercepting the connection. "+
			"If the host was reinstalled, verify the new key and replace the old one (`ssh-keygen -R '%[1]s'` removes it from known_hosts)", name, fingerprint, k.known[i].source)
	}
	d.asking.Lock()
	defer d.asking.Unlock()
	unknown := fmt.Errorf("the host key of %s is not known: %s. Verify it, then log in once with ssh, or give it as host-key in the cluster file", name, fingerprint)
	switch k.options.get("stricthostkeychecking") {
	case "accept-new", "false":
		k.unverified = true
		if k.untrusted {
			fmt.Fprintf(d.config.Notices, "Accepting the unknown host key of %s for this run: %s\n", name, fingerprint)
			return nil
		}
	case "ask":
		if !d.agrees(ctx, k.options, fmt.Sprintf("The host key of %s is not known: %s", name, fingerprint)) {
			return unknown
		}
	default:
		return unknown
	}
	fmt.Fprintf(d.config.Notices, "Trusting the new host key of %s: %s\n", name, fingerprint)
	if err := k.remember(name, key); err != nil {
		fmt.Fprintln(d.config.Notices, "warning: the key was not saved:", err)
	}
	return nil
}

// allowPassword returns nil if the user has vouched for the host's key, or does so now. The caller
// holds d.asking.
func (d *Dialer) allowPassword(ctx context.Context, k *hostKeys) error {
	if !k.unverified {
		return nil
	}
	problem := fmt.Sprintf("password is required, but the host key of %s is not verified: %s %s",
		knownhosts.Normalize(k.options.keyAddress()), k.accepted.Type(), ssh.FingerprintSHA256(k.accepted))
	if !d.agrees(ctx, k.options, "A "+problem) {
		return fmt.Errorf("a %s. Verify it, then give it as host-key in the cluster file, or list it in known_hosts without the comment %s", problem, unverifiedMark)
	}
	k.unverified = false
	return nil
}

func (d *Dialer) agrees(ctx context.Context, o options, aboutKey string) bool {
	answer, err := d.ask(ctx, o, aboutKey+"\nTrust it? [yes/no] ", false)
	return err == nil && strings.EqualFold(strings.TrimSpace(answer), "yes")
}

func (k *hostKeys) remember(name string, key ssh.PublicKey) error {
	files := k.options.files("userknownhostsfile")
	if len(files) == 0 {
		return nil
	}
	if k.options.get("hashknownhosts") == "yes" {
		name = knownhosts.HashHostname(name)
	}
	line, path := name+" "+string(ssh.MarshalAuthorizedKey(key)), k.options.path(files[0])
	if k.unverified {
		line = strings.TrimSpace(line) + " " + unverifiedMark + "\n"
	}
	if old, _ := os.ReadFile(path); len(old) > 0 && !bytes.HasSuffix(old, []byte("\n")) { // it may be missing
		line = "\n" + line
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(line)
	return errors.Join(err, f.Close())
}
