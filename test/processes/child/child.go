// Package child starts copies of the running program as child processes, and calls their methods by
// net/rpc over standard input and output. The program begins with
//
//	child.Main(new(Worker))
//
// and calls a method Count of Worker in a child by
//
//	p, err := child.Start(ctx, "worker 1")
//	...
//	n, err := child.Call[string, int](p, "Count", "text")
package child

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/rpc"
	"os"
	"os/exec"
	"slices"
	"sync"
)

// argument marks the command line of a child, and service is the name of its methods.
const argument, service = "child", "Child"

// None is an empty argument or result.
type None struct{}

// Is reports whether this process is a child.
func Is() bool { return len(os.Args) == 2 && os.Args[1] == argument }

// Main returns at once in the parent. In a child it serves the receiver's methods, and then exits.
func Main(receiver any) {
	if !Is() {
		return
	}
	if err := Serve(receiver); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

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

// HasMethods reports whether the process was made by Start. Other programs have no methods for
// Call.
func (p *Process) HasMethods() bool { return p.client != nil }

// Options change how a child starts. The zero value starts the running program.
type Options struct {
	Program string    // another build of the program
	Prefix  []string  // a command that turns into the program, such as "ip netns exec NAME"
	Env     []string  // further variables, as NAME=value
	Stderr  io.Writer // the default is os.Stderr
}

// Start starts a child. The end of ctx kills the child.
func Start(ctx context.Context, name string) (*Process, error) {
	return StartWith(ctx, name, Options{})
}

// StartWith is like Start, with options.
func StartWith(ctx context.Context, name string, o Options) (*Process, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	line := slices.Concat(o.Prefix, []string{cmp.Or(o.Program, self), argument})
	p := &Process{Name: name, Command: exec.CommandContext(ctx, line[0], line[1:]...), ctx: ctx}
	p.Command.Env = append(os.Environ(), o.Env...)
	p.Command.Stderr = cmp.Or[io.Writer](o.Stderr, os.Stderr)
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

// Kill ends the process like kill -9, and waits for its end.
func (p *Process) Kill() {
	_ = p.Command.Process.Kill()
	_ = p.Command.Wait() // the error says that the process was killed
}

// Do calls a method without a result.
func Do[A any](p *Process, method string, a A) error {
	_, err := Call[A, None](p, method, a)
	return err
}

// DoAll calls a method without a result in several children at the same time.
func DoAll[A any](ps []*Process, method string, a func(i int) A) error {
	_, err := CallAll[A, None](ps, method, a)
	return err
}

// Same gives all children of CallAll or DoAll the same argument.
func Same[A any](a A) func(int) A { return func(int) A { return a } }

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
