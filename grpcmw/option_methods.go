package grpcmw

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// Only limits the named methods, and exempts all others. The name "/package.Service/Method" stands
// for one method, and "/package.Service/" for all methods of the service. A name that no linked
// protobuf package defines is an error. For services without such a definition see [SkipIf].
func Only(names ...string) Option { return skipNames("Only", false, names) }

// Except exempts methods and the messages in their streams. The names are written as in [Only].
func Except(names ...string) Option { return skipNames("Except", true, names) }

// skipNames exempts the named methods, or all others.
func skipNames(function string, named bool, names []string) Option {
	names = slices.Clone(names)
	skip := SkipIf(func(c *Call) bool {
		service := c.Method[:strings.LastIndexByte(c.Method, '/')+1]
		return (slices.Contains(names, c.Method) || slices.Contains(names, service)) == named
	})
	return option(func(l *Limits, c *limit) error {
		var errs []error
		if len(names) == 0 {
			errs = append(errs, fmt.Errorf("%s names no method; remove the option, or name a method such as /package.Service/Method", function))
		}
		for _, name := range names {
			if err := checkName(name); err != nil {
				errs = append(errs, fmt.Errorf("%s: %w", function, err))
			}
		}
		return errors.Join(append(errs, skip.apply(l, c))...)
	})
}

// checkName reports a name without a method. Generated code registers the definitions of its
// services when the program starts.
func checkName(name string) error {
	service, method, ok := strings.Cut(strings.TrimPrefix(name, "/"), "/")
	if !ok || name[0] != '/' || service == "" || strings.Contains(method, "/") {
		return fmt.Errorf("%q names no method; write /package.Service/Method, or /package.Service/ for a whole service", name)
	}
	d, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(service))
	definition, ok := d.(protoreflect.ServiceDescriptor)
	if err != nil || !ok {
		return fmt.Errorf("%q: no linked protobuf package defines the service %s; correct the name, or use SkipIf for a service without such a definition", name, service)
	}
	if method == "" || definition.Methods().ByName(protoreflect.Name(method)) != nil {
		return nil
	}
	methods := make([]string, definition.Methods().Len())
	for i := range methods {
		methods[i] = string(definition.Methods().Get(i).Name())
	}
	return fmt.Errorf("%q: the service %s has only the methods %s", name, service, strings.Join(methods, ", "))
}
