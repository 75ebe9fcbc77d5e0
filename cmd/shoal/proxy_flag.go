package main

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// proxyPort is a parsed -proxy flag: an address to listen on, and the rules that its requests are
// charged under.
type proxyPort struct {
	address string
	rules   []proxyRule
}

// proxyRule names a rule of the rules file, and says what it counts by.
type proxyRule struct {
	name   string // such as api or api@gold
	header string // the header that holds the key, or "" for the client's address
}

// parseProxyFlags parses the values of -upstream and -proxy, and returns all their errors. address
// is the application's host:port.
func parseProxyFlags(upstream string, proxies []string) (address string, ports []proxyPort, err error) {
	var errs []error
	switch {
	case upstream == "" && len(proxies) > 0:
		errs = append(errs, errors.New("-proxy needs the application's URL; add it, as in -upstream http://127.0.0.1:3000"))
	case upstream != "" && len(proxies) == 0:
		errs = append(errs, errors.New("-upstream needs an address to listen on, and a rule; add them, as in -proxy 127.0.0.1:7479=api"))
	}
	if upstream != "" {
		address, err = parseUpstream(upstream)
		errs = append(errs, err)
	}
	for _, text := range proxies {
		port, err := parseProxyPort(text)
		ports, errs = append(ports, port), append(errs, err)
	}
	return address, ports, errors.Join(errs...)
}

// parseProxyPort parses ADDRESS=RULE,RULE... Each rule is written as in the path after /auth/.
func parseProxyPort(text string) (proxyPort, error) {
	address, list, _ := strings.Cut(text, "=")
	if _, _, err := net.SplitHostPort(address); err != nil || list == "" {
		return proxyPort{}, fmt.Errorf("-proxy %q needs an address and a rule, as in -proxy 127.0.0.1:7479=api", text)
	}
	port := proxyPort{address: address}
	for element := range strings.SplitSeq(list, ",") {
		escapedName, header, hasHeader := strings.Cut(element, "/header/")
		name, err := url.PathUnescape(escapedName)
		if err != nil || name == "" {
			return proxyPort{}, fmt.Errorf("-proxy has the invalid rule %q; write it as api, api@gold or api/header/X-User", element)
		}
		if hasHeader && !regexp.MustCompile(`^[\w-]+$`).MatchString(header) {
			return proxyPort{}, fmt.Errorf("-proxy has the invalid header name %q; use letters, digits, - and _", header)
		}
		port.rules = append(port.rules, proxyRule{name, header})
	}
	return port, nil
}

// ruleNames returns the names of the rules that the ports need, each once.
func ruleNames(ports []proxyPort) (names []string) {
	for _, port := range ports {
		for _, rule := range port.rules {
			names = append(names, rule.name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// checkExceptPaths returns all errors in the values of -except. hasProxy says that -proxy is set.
func checkExceptPaths(paths []string, hasProxy bool) error {
	var errs []error
	if len(paths) > 0 && !hasProxy {
		errs = append(errs, errors.New("-except has no effect without -proxy; remove it, or add -upstream and -proxy"))
	}
	// These are the characters of a path (RFC 3986), except * and the comma, which would suggest a
	// pattern or a list.
	exactPath := regexp.MustCompile(`^/[\w/.~%!$&'()+;=:@-]*$`)
	for _, path := range paths {
		if !exactPath.MatchString(path) {
			errs = append(errs, fmt.Errorf("-except %q must be one exact path with a leading slash, and no query or pattern; write it as in -except /health, and repeat the flag for more", path))
		}
	}
	return errors.Join(errs...)
}

// parseUpstream returns the host:port of the -upstream flag.
func parseUpstream(text string) (address string, err error) {
	invalid := errors.New("-upstream must be a plain http://host:port, without TLS, a user or a path; use a URL such as http://127.0.0.1:3000")
	u, err := url.Parse(text)
	if err != nil { // don't wrap err, which could show a password
		return "", invalid
	}
	port, _ := strconv.ParseUint(u.Port(), 10, 64)
	hasHostAndPort := u.Hostname() != "" && 1 <= port && port <= 65535
	hasNothingElse := strings.TrimSuffix(text, "/") == "http://"+u.Host
	if !hasHostAndPort || !hasNothingElse {
		return "", invalid
	}
	return u.Host, nil
}
