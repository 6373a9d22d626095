package deadconn

import (
	"errors"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// silenceOf fails once conn is closed.
func silenceOf(conn *net.TCPConn) (silence, error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return silence{}, err
	}
	var info *unix.TCPInfo
	controlErr := raw.Control(func(fd uintptr) { info, err = unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO) })
	if err := errors.Join(controlErr, err); err != nil {
		return silence{}, err
	}
	return silence{length: time.Duration(info.Last_ack_recv) * time.Millisecond, unanswered: int(info.Retransmits) + int(info.Probes)}, nil
}
