package bucket

import "github.com/shoal-dev/shoal/internal/opaque"

// Receipt describes a charge, so that Node.Settle and Node.Refund of package cluster can change the
// charge. A Receipt has no meaning for other processes. The zero Receipt stands for no charge.
//
// Some requests pass free of charge: in the mode Off, over a limit in the mode Shadow, and by the failure
// policy Allow. With such a Receipt, Settle and Refund charge and refund nothing.
type Receipt struct {
	//lint:ignore U1000 package opaque reaches it through a promoted method
	receipt
}

//lint:ignore U1000 it keeps the embedded field unexported
type receipt = opaque.InReceipt

// Tokens returns the number of tokens that the request can use: the charged tokens, or all tokens that a
// free request has asked for.
func (r Receipt) Tokens() int64 { return opaque.Receipt(&r).Tokens }

// IsFree reports whether the request has passed free of charge.
func (r Receipt) IsFree() bool { return opaque.Receipt(&r).Free }
