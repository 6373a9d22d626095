//go:build !linux || client

package admin

import (
	"context"
	"errors"
	"io"

	"github.com/xebec-io/xebec/bootstrap/internal/upgrade"
)

// A client knows no cluster of Up. local.go has the counterparts.

func (*health) inspectUp(context.Context, string, io.Writer) error {
	return errors.New("this program is only a client, and needs a kubeconfig")
}

func upgradeOfUp(string) func(context.Context, upgrade.Config) error { return nil }
