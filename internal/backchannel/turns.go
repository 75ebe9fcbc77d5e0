package backchannel

import (
	"context"

	"github.com/shoal-dev/shoal/bucket"
)

// Turns divides a Wait into several calls, for a caller in another process. The deadline of ctx is that of
// the whole wait, and the errors are those of Wait. The methods are safe for concurrent use.
type Turns interface {
	// BookTurn begins a wait. It sleeps for a turn that is at most 3 s away, and otherwise returns a ticket,
	// for which nothing is charged.
	BookTurn(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (Turn, error)
	// ClaimTurn continues the wait that BookTurn has begun at any replica. The claim that finds the turn
	// charges the tokens. A ticket doesn't expire, and each further claim gets another turn, ahead of all
	// later callers. The error wraps bucket.ErrBadReceipt if the ticket is not for this rule and key.
	ClaimTurn(ctx context.Context, rule *bucket.Rule, key string, ticket bucket.Receipt) (Turn, error)
}

// A Turn is the state of a wait that takes several calls. It is one of these:
//
//   - Allowed: the turn has come, and the Decision is that of Wait.
//   - IsBooked: the caller has a place in line, and the Receipt is its ticket. After RetryAfter, pass that to
//     ClaimTurn. To give the place up, pass it to Refund.
//   - Neither: the caller has no place, and may call BookTurn after RetryAfter.
type Turn struct {
	bucket.Decision
	IsBooked bool
}

// InNode is embedded in the node. It has no exported methods, which would become the node's.
type InNode struct{ turns Turns }

// NewInNode returns what a node with these Turns embeds.
func NewInNode(t Turns) InNode { return InNode{t} }

func (n *InNode) nodeTurns() Turns { return n.turns }

// TurnsOf returns the Turns of a *cluster.Node.
func TurnsOf(node interface{ nodeTurns() Turns }) Turns { return node.nodeTurns() }
