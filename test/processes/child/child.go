// Package child starts copies of the running program as child processes, and calls their methods by net/rpc
// over standard input and output. The program begins with
//
//	if child.Is() {
//		return child.Serve(new(Worker))
//	}
//
// and calls a method Count of Worker in a child by
//
//	p, err := child.Start(ctx, "worker 1")
//	...
//	n, err := child.Call[string, int](p, "Count", "text")
package child

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/rpc"
	"os"
	"os/exec"
	"sync"
)

// argument marks the command line of a child, and service is the name of its methods.
const argument, service = "child", "Child"

// None is an empty argument or result.
type None struct{}

// Is reports whether this process is a child.
func Is() bool { return len(os.Args) == 2 && os.Args[1] == argument }

// Serve answers calls of the receiver's methods until the parent closes the connection.
func Serve(receiver any) error {
	server := rpc.NewServer()
	if err := server.RegisterName(service, receiver); err != nil {
		return fmt.Errorf("child: %w", err)
	}
	server.ServeConn(stdio{os.Stdin, os.Stdout})
	return nil
}

// stdio makes standard input and output a connection for net/rpc.
type stdio struct {
	io.Reader
	io.Writer
}

func (stdio) Close() error { return nil }

// Process is a child. All methods and Call are safe for concurrent use.
type Process struct {
	Name    string
	Command *exec.Cmd
	ctx     context.Context
	input   io.Closer
	client  *rpc.Client
}

// HasMethods reports whether the process was made by Start. Other programs have no methods for Call.
func (p *Process) HasMethods() bool { return p.client != nil }

// Start starts a child. The end of ctx kills the child.
func Start(ctx context.Context, name string) (*Process, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	p := &Process{Name: name, Command: exec.CommandContext(ctx, program, argument), ctx: ctx}
	p.Command.Stderr = os.Stderr
	input, err := p.Command.StdinPipe()
	if err != nil {
		return nil, err
	}
	output, err := p.Command.StdoutPipe()
	if err != nil {
		return nil, err
	}
	p.input, p.client = input, rpc.NewClient(stdio{output, input})
	return p, p.Command.Start()
}

// End ends Serve in the child, and waits for the end of the process.
func (p *Process) End() error {
	_ = p.input.Close()
	if err := p.Command.Wait(); err != nil {
		return fmt.Errorf("%s: %w", p.Name, err)
	}
	return nil
}

// Call calls a method in a child. After the end of the child's context, the error is the cause.
func Call[A, R any](p *Process, method string, a A) (result R, err error) {
	if err = p.client.Call(service+"."+method, a, &result); err == nil {
		return result, nil
	}
	if p.ctx.Err() != nil {
		return result, context.Cause(p.ctx)
	}
	return result, fmt.Errorf("%s: %s: %w", p.Name, method, err)
}

// CallAll calls a method in several children at the same time. a returns the argument for a child.
func CallAll[A, R any](ps []*Process, method string, a func(i int) A) ([]R, error) {
	var calls sync.WaitGroup
	results, errs := make([]R, len(ps)), make([]error, len(ps))
	for i, p := range ps {
		calls.Go(func() { results[i], errs[i] = Call[A, R](p, method, a(i)) })
	}
	calls.Wait()
	return results, errors.Join(errs...)
}
