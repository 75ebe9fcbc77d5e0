//go:build !gubernator

package main

// Gubernator's dependencies take minutes to compile, so it needs a build tag.
func gubernatorSystems() []entry { return nil }
