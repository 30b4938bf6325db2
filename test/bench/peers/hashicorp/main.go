// One server of hashicorp/raft, driven by the benchmark (test/bench/plan.ts). Argument: its directory.
// BENCH_STORE chooses its log store: bolt or wal.
package main

import (
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"time"

	"drumline.local/bench/harness"
	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	wal "github.com/hashicorp/raft-wal"
)

const (
	timeout      = 10 * time.Second
	startLimit   = 60 * time.Second
	trailingLogs = 10_000
)

// machine keeps the slots; the mutex is for the check, which reads from another goroutine.
type machine struct {
	mu    sync.Mutex
	slots *harness.Slots
}

func (m *machine) Apply(log *raft.Log) interface{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.slots.Put(log.Data)
}

func (m *machine) Snapshot() (raft.FSMSnapshot, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return snapshot{m.slots.Copy()}, nil
}

func (m *machine) Restore(r io.ReadCloser) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return errors.Join(m.slots.Load(r), r.Close())
}

type snapshot struct {
	slots *harness.Slots
}

func (s snapshot) Persist(sink raft.SnapshotSink) error {
	if err := s.slots.Save(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

func (s snapshot) Release() {}

type store interface {
	raft.LogStore
	raft.StableStore
	io.Closer
}

type system struct {
	raft    *raft.Raft
	machine *machine
	store   store
}

func (s *system) Led() []int {
	if s.raft.State() == raft.Leader {
		return []int{1}
	}
	return nil
}

func (s *system) Put(_ int, payload []byte) harness.Ended {
	if err := s.raft.Apply(payload, timeout).Error(); err != nil {
		return harness.Failed
	}
	return harness.Done
}

// Read only confirms the leadership with a quorum; it does not wait for the state machine or query it.
func (s *system) Read(_ int) harness.Ended {
	if err := s.raft.VerifyLeader().Error(); err != nil {
		return harness.Failed
	}
	return harness.Done
}

func (s *system) Counters() (int64, int64) {
	return 0, harness.WrittenBytes()
}

func (s *system) State() (int64, string) {
	s.machine.mu.Lock()
	defer s.machine.mu.Unlock()
	hash := s.machine.slots.Hash()
	return int64(s.machine.slots.Count), hex.EncodeToString(hash[:])
}

func (s *system) Close() {
	_ = s.raft.Shutdown().Error()
	_ = s.store.Close()
}

func openStore(dir string) (store, error) {
	if os.Getenv("BENCH_STORE") == "wal" {
		if err := os.MkdirAll(filepath.Join(dir, "wal"), 0o700); err != nil {
			return nil, err
		}
		return wal.Open(filepath.Join(dir, "wal"))
	}
	return raftboltdb.NewBoltStore(filepath.Join(dir, "raft.db"))
}

func start(dir, address string, index int, members []string, plan harness.Plan) (harness.System, error) {
	if plan.Groups != 1 {
		return nil, errors.New("hashicorp/raft has one group")
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	kept, err := openStore(dir)
	if err != nil {
		return nil, err
	}
	snapshots, err := raft.NewFileSnapshotStore(dir, 2, io.Discard)
	if err != nil {
		return nil, err
	}
	transport, err := raft.NewTCPTransport(address, nil, 3, timeout, io.Discard)
	if err != nil {
		return nil, err
	}
	config := raft.DefaultConfig()
	config.LocalID = raft.ServerID(fmt.Sprint(index))
	config.Logger = hclog.NewNullLogger()
	config.ElectionTimeout = time.Duration(plan.RttMs*plan.ElectionRtt) * time.Millisecond
	config.HeartbeatTimeout = config.ElectionTimeout
	config.LeaderLeaseTimeout = config.ElectionTimeout
	config.SnapshotThreshold = plan.SnapshotEntries
	config.SnapshotInterval = 500 * time.Millisecond
	config.TrailingLogs = trailingLogs
	config.BatchApplyCh = true
	config.MaxAppendEntries = 1024
	m := &machine{slots: harness.NewSlots(plan.PayloadBytes)}
	node, err := raft.NewRaft(config, m, kept, kept, snapshots, transport)
	if err != nil {
		return nil, err
	}
	made := &system{raft: node, machine: m, store: kept}
	if index == 0 {
		var servers []raft.Server
		for i, member := range members {
			servers = append(servers, raft.Server{ID: raft.ServerID(fmt.Sprint(i)), Address: raft.ServerAddress(member)})
		}
		if err := node.BootstrapCluster(raft.Configuration{Servers: servers}).Error(); err != nil {
			return nil, err
		}
	}
	return made, made.whenFirstLeads(index, members[0])
}

// whenFirstLeads waits until the first server leads, as with the other systems.
func (s *system) whenFirstLeads(index int, first string) error {
	for limit := time.Now().Add(startLimit); time.Now().Before(limit); time.Sleep(100 * time.Millisecond) {
		address, _ := s.raft.LeaderWithID()
		if string(address) == first {
			return nil
		}
		if s.raft.State() == raft.Leader && index != 0 {
			_ = s.raft.LeadershipTransferToServer("0", raft.ServerAddress(first)).Error()
		}
	}
	return errors.New("the first server does not lead")
}

func main() {
	dir := os.Args[1]
	address := harness.FreeAddress()
	harness.Serve(address, func(index int, members []string, plan harness.Plan) (harness.System, error) {
		return start(dir, address, index, members, plan)
	})
}
