// One NodeHost of Dragonboat, driven by the benchmark (test/bench/plan.ts). Argument: its directory.
// BENCH_STORE chooses its log store: pebble, tiny (Pebble with little memory) or tan. BENCH_SHARDS is the number of
// step workers and of Pebble logs.
package main

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"drumline.local/bench/harness"
	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/client"
	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/logger"
	"github.com/lni/dragonboat/v4/plugin/tan"
	sm "github.com/lni/dragonboat/v4/statemachine"
)

const (
	timeout            = 10 * time.Second
	leadersLimit       = 120 * time.Second
	compactionOverhead = 10_000
)

// machine keeps the slots of one group; Dragonboat never runs Update concurrently with PrepareSnapshot.
type machine struct {
	slots *harness.Slots
}

func (m *machine) Update(entries []sm.Entry) ([]sm.Entry, error) {
	for i := range entries {
		entries[i].Result = sm.Result{Value: m.slots.Put(entries[i].Cmd)}
	}
	return entries, nil
}

// Lookup returns the number of commands, and for the query "state" also the hash.
func (m *machine) Lookup(query interface{}) (interface{}, error) {
	if query == nil {
		return m.slots.Count, nil
	}
	return groupState{count: m.slots.Count, hash: m.slots.Hash()}, nil
}

type groupState struct {
	count uint64
	hash  [32]byte
}

func (m *machine) PrepareSnapshot() (interface{}, error) {
	return m.slots.Copy(), nil
}

func (m *machine) SaveSnapshot(prepared interface{}, w io.Writer, _ sm.ISnapshotFileCollection, _ <-chan struct{}) error {
	copied, ok := prepared.(*harness.Slots)
	if !ok {
		return errors.New("not a copy of the slots")
	}
	return copied.Save(w)
}

func (m *machine) RecoverFromSnapshot(r io.Reader, _ []sm.SnapshotFile, _ <-chan struct{}) error {
	return m.slots.Load(r)
}

func (m *machine) Close() error {
	return nil
}

type system struct {
	host     *dragonboat.NodeHost
	plan     harness.Plan
	replica  uint64
	sessions []*client.Session
}

func (s *system) leader(group int) uint64 {
	id, _, valid, err := s.host.GetLeaderID(uint64(group))
	if err != nil || !valid {
		return 0
	}
	return id
}

func (s *system) Leader(group int) int {
	return int(s.leader(group)) - 1
}

func (s *system) Led() []int {
	led := []int{}
	for group := 1; group <= s.plan.Groups; group++ {
		if s.leader(group) == s.replica {
			led = append(led, group)
		}
	}
	return led
}

func (s *system) Put(group int, payload []byte) harness.Ended {
	request, err := s.host.Propose(s.sessions[group-1], payload, timeout)
	if errors.Is(err, dragonboat.ErrSystemBusy) {
		return harness.Busy
	}
	if err != nil {
		return harness.Failed
	}
	defer request.Release()
	return ended(<-request.ResultC())
}

func (s *system) Read(group int) harness.Ended {
	request, err := s.host.ReadIndex(uint64(group), timeout)
	if errors.Is(err, dragonboat.ErrSystemBusy) {
		return harness.Busy
	}
	if err != nil {
		return harness.Failed
	}
	defer request.Release()
	if how := ended(<-request.ResultC()); how != harness.Done {
		return how
	}
	if _, err := s.host.ReadLocalNode(request, nil); err != nil {
		return harness.Failed
	}
	return harness.Done
}

func ended(result dragonboat.RequestResult) harness.Ended {
	if result.Completed() {
		return harness.Done
	}
	return harness.Failed
}

func (s *system) Counters() (int64, int64) {
	return 0, harness.WrittenBytes()
}

func (s *system) State() (int64, string) {
	var applied uint64
	hash := sha256.New()
	for group := 1; group <= s.plan.Groups; group++ {
		answer, err := s.host.StaleRead(uint64(group), "state")
		if err != nil {
			return -1, err.Error()
		}
		state, _ := answer.(groupState)
		applied += state.count
		hash.Write(state.hash[:])
	}
	return int64(applied), hex.EncodeToString(hash.Sum(nil))
}

func (s *system) Close() {
	s.host.Close()
}

// spread transfers each group to its planned leader.
func (s *system) spread(index, processes int) error {
	for limit := time.Now().Add(leadersLimit); ; time.Sleep(200 * time.Millisecond) {
		missing := 0
		for group := 1; group <= s.plan.Groups; group++ {
			wanted := uint64(harness.LeaderOf(group, processes) + 1)
			leader := s.leader(group)
			if leader != wanted {
				missing++
			}
			if leader == s.replica && leader != wanted {
				_ = s.host.RequestLeaderTransfer(uint64(group), wanted)
			}
		}
		if missing == 0 {
			return nil
		}
		if time.Now().After(limit) {
			return fmt.Errorf("%d groups are not led where they should be", missing)
		}
	}
}

// expert returns the settings of one setup. The defaults have 16 step workers and 16 logs, each with its own fsync, which
// suits servers with many cores.
func expert(store, shards string) config.ExpertConfig {
	settings := config.ExpertConfig{LogDB: config.GetDefaultLogDBConfig(), Engine: config.GetDefaultEngineConfig()}
	switch store {
	case "tiny":
		settings.LogDB = config.GetTinyMemLogDBConfig()
	case "tan":
		settings.LogDBFactory = tan.Factory
	}
	if count, err := strconv.ParseUint(shards, 10, 64); err == nil {
		settings.Engine.ExecShards = count
		settings.LogDB.Shards = count
	}
	return settings
}

func start(dir, address string, index int, members []string, plan harness.Plan) (harness.System, error) {
	host, err := dragonboat.NewNodeHost(config.NodeHostConfig{
		WALDir:         filepath.Join(dir, "wal"),
		NodeHostDir:    filepath.Join(dir, "data"),
		RTTMillisecond: uint64(plan.RttMs),
		RaftAddress:    address,
		Expert:         expert(os.Getenv("BENCH_STORE"), os.Getenv("BENCH_SHARDS")),
	})
	if err != nil {
		return nil, err
	}
	targets := map[uint64]dragonboat.Target{}
	for i, member := range members {
		targets[uint64(i+1)] = member
	}
	made := &system{host: host, plan: plan, replica: uint64(index + 1)}
	create := func(_, _ uint64) sm.IConcurrentStateMachine {
		return &machine{slots: harness.NewSlots(plan.PayloadBytes)}
	}
	for group := 1; group <= plan.Groups; group++ {
		made.sessions = append(made.sessions, host.GetNoOPSession(uint64(group)))
		if err := host.StartConcurrentReplica(targets, false, create, config.Config{
			ShardID:            uint64(group),
			ReplicaID:          uint64(index + 1),
			CheckQuorum:        true,
			ElectionRTT:        uint64(plan.ElectionRtt),
			HeartbeatRTT:       1,
			SnapshotEntries:    plan.SnapshotEntriesOf(group),
			CompactionOverhead: compactionOverhead,
			Quiesce:            plan.Quiesce,
		}); err != nil {
			return nil, err
		}
	}
	if plan.Again {
		return made, nil
	}
	return made, made.spread(index, len(members))
}

func main() {
	for _, name := range []string{"raft", "rsm", "transport", "grpc", "raftdb", "logdb", "dragonboat", "config", "raftpb", "tan"} {
		logger.GetLogger(name).SetLevel(logger.CRITICAL)
	}
	dir := os.Args[1]
	address := harness.Address()
	harness.Serve(address, func(index int, members []string, plan harness.Plan) (harness.System, error) {
		return start(dir, address, index, members, plan)
	})
}
