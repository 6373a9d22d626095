package remote

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"
)

// login authenticates the user to one host.
type login struct {
	dialer  *Dialer
	options options
	keys    *hostKeys
	notes   []string // what was offered or could not be, for the error
}

func (l *login) methods(ctx context.Context) []ssh.AuthMethod {
	methods := []ssh.AuthMethod{ssh.PublicKeysCallback(func() ([]ssh.Signer, error) { return l.signers(ctx), nil })}
	if !l.dialer.canAsk(l.options) {
		return methods
	}
	ask := func(question string, secret bool) (string, error) {
		l.dialer.asking.Lock()
		defer l.dialer.asking.Unlock()
		// The password of the login is usually that of sudo too.
		if err := l.dialer.allowPassword(ctx, l.keys); err != nil {
			return "", err
		}
		return l.dialer.ask(ctx, l.options, fmt.Sprintf("(%s@%s) %s", l.options.get("user"), l.options.get("host"), Printable(question)), secret)
	}
	if l.options.get("kbdinteractiveauthentication") != "no" {
		methods = append(methods, ssh.KeyboardInteractive(func(_, _ string, questions []string, echo []bool) (answers []string, err error) {
			answers = make([]string, len(questions))
			for i := 0; i < len(questions) && err == nil; i++ {
				answers[i], err = ask(questions[i], !echo[i])
			}
			return answers, err
		}))
	}
	if l.options.get("passwordauthentication") != "no" {
		methods = append(methods, ssh.PasswordCallback(func() (string, error) { return ask("Password: ", true) }))
	}
	return methods
}

// signers returns the keys in ssh's order: configured ones that the agent holds, the agent's others,
// and then the remaining files. Each follows its certificates.
func (l *login) signers(ctx context.Context) []ssh.Signer {
	others := l.agentSigners()
	var held, files []ssh.Signer
	certificates := slices.Clone(l.options["certificatefile"])
	for _, name := range l.options["identityfile"] {
		path := l.options.path(name)
		certificates = append(certificates, name+"-cert.pub")
		signer, err := l.readKey(ctx, path)
		public := cmp.Or(readPublicKey(path+".pub"), readPublicKey(path))
		if signer != nil {
			public = signer.PublicKey()
		}
		if i := slices.IndexFunc(others, func(s ssh.Signer) bool { return sameKey(s.PublicKey(), public) }); i >= 0 {
			held = append(held, others[i])
			others = slices.Delete(others, i, i+1)
		} else if err == nil {
			files, l.notes = append(files, signer), append(l.notes, "offered "+path)
		} else if !errors.Is(err, fs.ErrNotExist) {
			l.notes = append(l.notes, fmt.Sprintf("skipped %s (%v)", path, err))
		}
	}
	if l.options.get("identitiesonly") == "yes" {
		others = nil
	}
	if n := len(held) + len(others); n > 0 {
		l.notes = append(l.notes, fmt.Sprintf("offered %d of the agent's keys", n))
	}
	var all []ssh.Signer
	for _, signer := range slices.Concat(held, others, files) {
		for _, name := range certificates {
			if certificate, ok := readPublicKey(l.options.path(name)).(*ssh.Certificate); ok {
				if certified, err := ssh.NewCertSigner(certificate, signer); err == nil { // else it is another key's
					all = append(all, certified)
				}
			}
		}
		all = append(all, signer)
	}
	return all
}

func (l *login) agentSigners() []ssh.Signer {
	socket := cmp.Or(l.options.get("identityagent"), "SSH_AUTH_SOCK")
	if socket == "SSH_AUTH_SOCK" || strings.HasPrefix(socket, "$") && !strings.HasPrefix(socket, "${") {
		socket = cmp.Or(os.Getenv(strings.TrimPrefix(socket, "$")), defaultAgent)
	}
	if socket == "" || socket == "none" {
		return nil
	}
	conn, err := dialAgent(l.options.path(socket))
	var signers []ssh.Signer
	if err == nil {
		l.dialer.closeLater(conn)
		signers, err = agent.NewClient(conn).Signers()
	}
	if err != nil {
		l.notes = append(l.notes, fmt.Sprintf("skipped the agent (%v)", err))
	}
	return signers
}

// readKey reads a private key. With an error, it may still return a signer for its public key.
func (l *login) readKey(ctx context.Context, path string) (ssh.Signer, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	signer, err := ssh.ParsePrivateKey(text)
	encrypted, ok := errors.AsType[*ssh.PassphraseMissingError](err)
	if !ok {
		return signer, err
	}
	key := encryptedKey{cmp.Or(encrypted.PublicKey, readPublicKey(path+".pub")), func() (ssh.Signer, error) {
		return l.dialer.decrypt(ctx, l.options, path, text)
	}}
	switch {
	case key.public == nil:
		return key.decrypt()
	case !l.dialer.canAsk(l.options):
		return key, errors.New("it needs a passphrase and there is no terminal: load it with ssh-add")
	}
	return key, nil
}

func (d *Dialer) decrypt(ctx context.Context, o options, path string, text []byte) (ssh.Signer, error) {
	d.asking.Lock()
	defer d.asking.Unlock()
	if d.decrypted[path] == nil {
		d.decrypted[path] = sync.OnceValues(func() (signer ssh.Signer, err error) {
			for range maxAttempts {
				var passphrase string
				if passphrase, err = d.ask(ctx, o, "Passphrase for "+path+": ", true); err != nil {
					break
				}
				if signer, err = ssh.ParsePrivateKeyWithPassphrase(text, []byte(passphrase)); err == nil {
					return signer, nil
				}
			}
			return nil, fmt.Errorf("decrypt %s: %w", path, err)
		})
	}
	return d.decrypted[path]()
}

// encryptedKey asks for its passphrase only when a server has accepted the public key.
type encryptedKey struct {
	public  ssh.PublicKey
	decrypt func() (ssh.Signer, error)
}

func (k encryptedKey) PublicKey() ssh.PublicKey { return k.public }

func (k encryptedKey) Sign(random io.Reader, data []byte) (*ssh.Signature, error) {
	return k.SignWithAlgorithm(random, data, "")
}

func (k encryptedKey) SignWithAlgorithm(random io.Reader, data []byte, algorithm string) (*ssh.Signature, error) {
	signer, err := k.decrypt()
	if err != nil {
		return nil, err
	}
	return signer.(ssh.AlgorithmSigner).SignWithAlgorithm(random, data, algorithm) // all parsed keys are
}

// readPublicKey returns nil unless the file holds a public key or a certificate.
func readPublicKey(path string) ssh.PublicKey {
	text, _ := os.ReadFile(path)
	key, _, _, _, _ := ssh.ParseAuthorizedKey(text)
	return key
}

func sameKey(a, b ssh.PublicKey) bool { return b != nil && bytes.Equal(a.Marshal(), b.Marshal()) }

// explain rewrites the error of a failed handshake.
func (l *login) explain(err error) error {
	if !strings.Contains(err.Error(), "unable to authenticate") && !strings.Contains(err.Error(), "authentication failures") {
		return cmp.Or(errors.Unwrap(err), err)
	}
	return fmt.Errorf("%s rejected the login as %s: %s. Check the user and the key with `ssh -v`",
		l.options.address(), l.options.get("user"), cmp.Or(strings.Join(l.notes, ", "), "no key was found"))
}
