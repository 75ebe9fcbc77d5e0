package main

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/shoal-dev/shoal/test/processes/child"
	"github.com/shoal-dev/shoal/test/processes/replica"
)

// measurement is one run. Its steps fill in the report.
type measurement struct {
	report
	all, old []*child.Process // the first three are old
	seeds    []string
	ledger   replica.Ledger // of the half empty buckets, before the load
}

func measure(ctx context.Context, c config) (report, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	m := &measurement{report: report{config: c}}
	for i := range 4 {
		p, err := child.Start(ctx, fmt.Sprint("replica-", i+1))
		if err != nil {
			return report{}, err
		}
		m.all = append(m.all, p)
	}
	m.old = m.all[:3]
	for _, step := range []func() error{m.fill, m.beginLoad, m.join, m.endLoad} {
		if err := step(); err != nil {
			return report{}, err
		}
	}
	return m.report, nil
}

func (m *measurement) startNode(p *child.Process) error {
	address, err := child.Call[replica.Config, string](p, "Start", replica.Config{Name: p.Name, Seeds: m.seeds, LogLevel: replica.Quiet})
	m.seeds = append(m.seeds, address)
	return err
}

// fill starts three replicas and charges all keys.
func (m *measurement) fill() (err error) {
	for _, p := range m.old {
		if err := m.startNode(p); err != nil {
			return err
		}
	}
	if err := replica.Await(replica.Settled, m.old...); err != nil {
		return err
	}
	if _, err := replica.ChargeAll(m.empty, 1, m.old...); err != nil {
		return err
	}
	m.ledger, err = replica.ChargeAll(m.half, 5, m.old...)
	if err != nil {
		return err
	}
	m.idle, err = m.collect()
	return err
}

// beginLoad measures the phase before the join. The old replicas send the load all the time.
func (m *measurement) beginLoad() (err error) {
	if _, err := m.nextPhase(); err != nil {
		return err
	}
	if err := child.DoAll(m.old, "StartLoad", child.Same(Loading{m.rate / len(m.old), m.half, m.empty})); err != nil {
		return err
	}
	time.Sleep(m.phase)
	m.before, err = m.nextPhase()
	return err
}

// join starts the last replica, and waits for all partitions and copies.
func (m *measurement) join() (err error) {
	if m.profile != "" {
		if err := child.DoAll(m.all, "Profile", func(i int) string { return filepath.Join(m.profile, m.all[i].Name+".cpu") }); err != nil {
			return err
		}
	}
	began := time.Now()
	if err := m.startNode(m.all[3]); err != nil {
		return err
	}
	if err := replica.Await(replica.Settled, m.all...); err != nil {
		return err
	}
	m.moved = time.Since(began)
	m.during, err = m.nextPhase()
	if err != nil {
		return err
	}
	return child.DoAll(m.all, "Profile", child.Same(""))
}

// endLoad measures the phase after the join, and then reads every bucket.
func (m *measurement) endLoad() (err error) {
	time.Sleep(m.phase)
	if err := child.DoAll(m.old, "StopLoad", child.Same(child.None{})); err != nil {
		return err
	}
	m.after, err = m.nextPhase()
	if err != nil {
		return err
	}
	m.settled, err = m.collect()
	if err != nil {
		return err
	}
	later, err := replica.ReadLedger(m.all[3], m.half)
	if err != nil {
		return err
	}
	m.forgotten = m.ledger.Forgotten(later, 0)
	return nil
}

// nextPhase returns the results of the current phase at all replicas, and begins another.
func (m *measurement) nextPhase() (*Phase, error) {
	each, err := child.CallAll[child.None, Phase](m.all, "NextPhase", child.Same(child.None{}))
	if err != nil {
		return nil, err
	}
	sum := newPhase()
	for _, p := range each {
		sum.add(p)
	}
	return sum, nil
}

func (m *measurement) collect() ([]Memory, error) {
	return child.CallAll[child.None, Memory](m.all, "Collect", child.Same(child.None{}))
}
