package backchannel

import (
	"context"

	"github.com/shoal-dev/shoal/bucket"
)

// Turns divides a Wait into several calls, for a caller in another process. The deadline of ctx is that of
// the whole wait, and the errors are those of Wait. The methods are safe for concurrent use.
type Turns interface {
	// BookTurn begins a wait. If the turn is at most 3 s away, BookTurn sleeps until then. Otherwise it
	// returns a ticket, for which nothing is charged.
	BookTurn(ctx context.Context, rule *bucket.Rule, key string, tokens int64) (Turn, error)
	// ClaimTurn continues a wait that BookTurn has begun at any replica. The tokens are charged by the call
	// of ClaimTurn in which the turn comes. A ticket doesn't expire, unless it is refunded. If a ticket is
	// claimed again after its turn, it gets another turn, ahead of all callers that arrived after its
	// BookTurn. The error wraps bucket.ErrBadReceipt if the ticket is not for this rule and key.
	ClaimTurn(ctx context.Context, rule *bucket.Rule, key string, ticket bucket.Receipt) (Turn, error)
}

// A Turn is the state of a wait that takes several calls. It is one of these:
//
//   - Allowed: the turn has come, and the Decision is that of Wait.
//   - IsBooked: the caller has a place in the wait queue, and the Receipt is its ticket. After RetryAfter,
//     pass the ticket to ClaimTurn. To give the place up, pass the ticket to Refund.
//   - Neither: the caller has no place, and may call BookTurn after RetryAfter.
type Turn struct {
	bucket.Decision
	IsBooked bool
}

// InNode is embedded in the node, so that TurnsOf can reach the node's Turns. InNode has no exported methods,
// because they would become a part of the node's public API.
type InNode struct{ turns Turns }

// NewInNode returns what a node with these Turns embeds.
func NewInNode(t Turns) InNode { return InNode{t} }

func (n *InNode) nodeTurns() Turns { return n.turns }

// TurnsOf returns the Turns of a *cluster.Node.
func TurnsOf(node interface{ nodeTurns() Turns }) Turns { return node.nodeTurns() }
