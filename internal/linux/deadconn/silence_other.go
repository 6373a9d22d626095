//go:build !linux

package deadconn

import (
	"errors"
	"net"
)

func silenceOf(*net.TCPConn) (silence, error) { return silence{}, errors.ErrUnsupported }
