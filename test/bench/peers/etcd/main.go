// One member of etcd, embedded, driven by the benchmark (test/bench/plan.ts). Argument: its directory. The workload is
// that of `benchmark put`: clients over gRPC, to the leader. All clients are in the first process.
package main

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"drumline.local/bench/harness"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"
)

const (
	timeout     = 10 * time.Second
	startLimit  = 60 * time.Second
	connections = 8
	slots       = 256
	keyPrefix   = "/slots/"
)

type system struct {
	server  *embed.Etcd
	clients []*clientv3.Client
	next    atomic.Uint64
	leads   bool
}

func (s *system) Led() []int {
	if s.leads {
		return []int{1}
	}
	return nil
}

func (s *system) client() *clientv3.Client {
	return s.clients[s.next.Add(1)%connections]
}

func (s *system) context() (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), timeout)
}

// Put stores the payload under the key that its first byte chooses.
func (s *system) Put(_ int, payload []byte) harness.Ended {
	ctx, cancel := s.context()
	defer cancel()
	return ended(errorOf(s.client().Put(ctx, fmt.Sprintf("%s%03d", keyPrefix, payload[0]), string(payload))))
}

func (s *system) Read(_ int) harness.Ended {
	ctx, cancel := s.context()
	defer cancel()
	return ended(errorOf(s.client().Get(ctx, keyPrefix+"000")))
}

func errorOf[T any](_ T, err error) error {
	return err
}

func ended(err error) harness.Ended {
	if err == nil {
		return harness.Done
	}
	return harness.Failed
}

func (s *system) Counters() (int64, int64) {
	return 0, harness.WrittenBytes()
}

// State counts writes by the revision, and hashes keys, values and their revisions on this member.
func (s *system) State() (int64, string) {
	ctx, cancel := s.context()
	defer cancel()
	answer, err := s.clients[0].Get(ctx, keyPrefix, clientv3.WithPrefix(), clientv3.WithSerializable())
	if err != nil {
		return -1, err.Error()
	}
	hash := sha256.New()
	for _, kv := range answer.Kvs {
		hash.Write(kv.Key)
		hash.Write(kv.Value)
		_ = binary.Write(hash, binary.LittleEndian, kv.ModRevision)
	}
	return answer.Header.Revision - 1, hex.EncodeToString(hash.Sum(nil))
}

func (s *system) Close() {
	for _, client := range s.clients {
		_ = client.Close()
	}
	s.server.Close()
}

// moveLeader makes the first member the leader, as in the other systems.
func (s *system) moveLeader(index int) error {
	for limit := time.Now().Add(startLimit); ; time.Sleep(100 * time.Millisecond) {
		if leader, ok := s.firstLeads(index); ok {
			s.leads = leader
			return nil
		}
		if time.Now().After(limit) {
			return errors.New("the first member does not lead")
		}
	}
}

func (s *system) firstLeads(index int) (leader, ok bool) {
	server := s.server.Server
	status := server.Leader()
	var first uint64
	for _, member := range server.Cluster().Members() {
		if member.Name == "m0" {
			first = uint64(member.ID)
		}
	}
	if status != 0 && uint64(status) == first {
		return index == 0, true
	}
	if uint64(status) == uint64(server.MemberID()) && first != 0 {
		ctx, cancel := s.context()
		defer cancel()
		_ = server.MoveLeader(ctx, uint64(server.MemberID()), first)
	}
	return false, false
}

func start(dir, address string, index int, members []string, plan harness.Plan) (harness.System, error) {
	if plan.Groups != 1 {
		return nil, errors.New("etcd has one group")
	}
	config := embed.NewConfig()
	config.Name = fmt.Sprintf("m%d", index)
	config.Dir = filepath.Join(dir, "etcd")
	config.SnapshotCount = plan.SnapshotEntries
	config.TickMs = uint(plan.RttMs)
	config.ElectionMs = uint(plan.RttMs * plan.ElectionRtt)
	peer := url.URL{Scheme: "http", Host: address}
	client := url.URL{Scheme: "http", Host: harness.FreeAddress()}
	config.ListenPeerUrls, config.AdvertisePeerUrls = []url.URL{peer}, []url.URL{peer}
	config.ListenClientUrls, config.AdvertiseClientUrls = []url.URL{client}, []url.URL{client}
	config.InitialCluster = ""
	for i, member := range members {
		config.InitialCluster += fmt.Sprintf("m%d=http://%s,", i, member)
	}
	config.InitialCluster = config.InitialCluster[:len(config.InitialCluster)-1]
	config.ZapLoggerBuilder = embed.NewZapLoggerBuilder(zap.NewNop())
	server, err := embed.StartEtcd(config)
	if err != nil {
		return nil, err
	}
	select {
	case <-server.Server.ReadyNotify():
	case <-time.After(startLimit):
		return nil, errors.New("etcd is not ready")
	}
	made := &system{server: server}
	for i := 0; i < connections; i++ {
		c, err := clientv3.New(clientv3.Config{Endpoints: []string{client.String()}, DialTimeout: timeout, Logger: zap.NewNop()})
		if err != nil {
			return nil, err
		}
		made.clients = append(made.clients, c)
	}
	return made, made.moveLeader(index)
}

func main() {
	dir := os.Args[1]
	address := harness.FreeAddress()
	harness.Serve(address, func(index int, members []string, plan harness.Plan) (harness.System, error) {
		return start(dir, address, index, members, plan)
	})
}
