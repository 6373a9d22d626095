package nft

import (
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// Mark is a bit of the packet mark.
type Mark uint32

// The bits that Xebec uses. CNI plugins leave both to Kubernetes.
const (
	// MasqueradeMark requests source NAT.
	MasqueradeMark Mark = 0x4000
	// IPVSMark is on the packets that a node receives for IPVS. They pass the input and output hooks
	// instead of the forward hook.
	IPVSMark Mark = 0x8000
)

// Match matches the packets that have the bit.
func (m Mark) Match() []expr.Any {
	return anyBit(&expr.Meta{Key: expr.MetaKeyMARK, Register: register}, uint32(m), expr.CmpOpNeq)
}

// Set sets the bit.
func (m Mark) Set() []expr.Any { return m.write(uint32(m)) }

// Clear clears the bit.
func (m Mark) Clear() []expr.Any { return m.write(0) }

func (m Mark) write(value uint32) []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyMARK, Register: register},
		&expr.Bitwise{
			SourceRegister: register, DestRegister: register, Len: 4,
			Mask: binaryutil.NativeEndian.PutUint32(^uint32(m)), Xor: binaryutil.NativeEndian.PutUint32(value),
		},
		&expr.Meta{Key: expr.MetaKeyMARK, SourceRegister: true, Register: register},
	}
}

// New matches the packets of connections that have seen no reply.
func New() []expr.Any {
	return anyBit(&expr.Ct{Key: expr.CtKeySTATE, Register: register}, expr.CtStateBitNEW, expr.CmpOpNeq)
}

// NoDNAT matches the packets of connections whose destination was not translated.
func NoDNAT() []expr.Any {
	const destinationNAT = 1 << 5 // IPS_DST_NAT
	return anyBit(&expr.Ct{Key: expr.CtKeySTATUS, Register: register}, destinationNAT, expr.CmpOpEq)
}

// SourceIsLocal matches if the source is an address of this host, or with false if it is not.
func SourceIsLocal(is bool) []expr.Any { return addressType(&expr.Fib{FlagSADDR: true}, is) }

// DestinationIsLocal is SourceIsLocal for the destination.
func DestinationIsLocal(is bool) []expr.Any { return addressType(&expr.Fib{FlagDADDR: true}, is) }

func addressType(fib *expr.Fib, local bool) []expr.Any {
	fib.Register, fib.ResultADDRTYPE = register, true
	op := expr.CmpOpNeq
	if local {
		op = expr.CmpOpEq
	}
	return []expr.Any{fib, &expr.Cmp{Op: op, Register: register, Data: binaryutil.NativeEndian.PutUint32(unix.RTN_LOCAL)}}
}

// anyBit compares some bits of a value with zero.
func anyBit(load expr.Any, bits uint32, op expr.CmpOp) []expr.Any {
	return []expr.Any{load, mask(binaryutil.NativeEndian.PutUint32(bits)), &expr.Cmp{Op: op, Register: register, Data: make([]byte, 4)}}
}
