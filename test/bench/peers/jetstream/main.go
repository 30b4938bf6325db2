// One nats-server with JetStream, embedded, driven by the benchmark (test/bench/plan.ts). Argument: its directory. A
// stream with three replicas, every write synced; an operation is a publish that the stream acknowledged.
package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"time"

	"drumline.local/bench/harness"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	timeout     = 10 * time.Second
	startLimit  = 60 * time.Second
	connections = 8
	stream      = "BENCH"
	subject     = "bench"
)

type system struct {
	server  *server.Server
	streams []jetstream.JetStream
	conns   []*nats.Conn
	next    atomic.Uint64
	leads   bool
}

func (s *system) Led() []int {
	if s.leads {
		return []int{1}
	}
	return nil
}

func (s *system) Put(_ int, payload []byte) harness.Ended {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if _, err := s.streams[s.next.Add(1)%connections].Publish(ctx, subject, payload); err != nil {
		return harness.Failed
	}
	return harness.Done
}

// Read: a stream has no linearizable reads.
func (s *system) Read(_ int) harness.Ended {
	return harness.Failed
}

func (s *system) Counters() (int64, int64) {
	return 0, harness.WrittenBytes()
}

// State describes this server's replica of the stream.
func (s *system) State() (int64, string) {
	info, err := s.server.Jsz(&server.JSzOptions{Streams: true, Accounts: true})
	if err != nil {
		return -1, err.Error()
	}
	for _, account := range info.AccountDetails {
		for _, detail := range account.Streams {
			return int64(detail.State.Msgs), fmt.Sprintf("%d messages up to %d", detail.State.Msgs, detail.State.LastSeq)
		}
	}
	return 0, ""
}

func (s *system) Close() {
	for _, conn := range s.conns {
		conn.Close()
	}
	s.server.Shutdown()
	s.server.WaitForShutdown()
}

func (s *system) connect() error {
	for i := 0; i < connections; i++ {
		conn, err := nats.Connect(s.server.ClientURL(), nats.Timeout(timeout), nats.MaxReconnects(-1))
		if err != nil {
			return err
		}
		js, err := jetstream.New(conn)
		if err != nil {
			return err
		}
		s.conns = append(s.conns, conn)
		s.streams = append(s.streams, js)
	}
	return nil
}

// create retries until the cluster has created the stream.
func (s *system) create() error {
	var last error
	for limit := time.Now().Add(startLimit); time.Now().Before(limit); time.Sleep(200 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		_, last = s.streams[0].CreateOrUpdateStream(ctx, jetstream.StreamConfig{
			Name: stream, Subjects: []string{subject}, Replicas: 3, Storage: jetstream.FileStorage,
		})
		cancel()
		if last == nil {
			return nil
		}
	}
	return fmt.Errorf("no stream: %w", last)
}

func port(address string) int {
	_, text, err := net.SplitHostPort(address)
	if err != nil {
		return 0
	}
	number, _ := strconv.Atoi(text)
	return number
}

func start(dir, address string, index int, members []string, plan harness.Plan) (harness.System, error) {
	if plan.Groups != 1 {
		return nil, errors.New("one stream is one group")
	}
	var routes []*url.URL
	for _, member := range members {
		routes = append(routes, &url.URL{Scheme: "nats", Host: member})
	}
	made, err := server.NewServer(&server.Options{
		ServerName: fmt.Sprintf("m%d", index),
		Host:       "127.0.0.1",
		Port:       server.RANDOM_PORT,
		JetStream:  true,
		StoreDir:   filepath.Join(dir, "jetstream"),
		SyncAlways: true,
		Cluster:    server.ClusterOpts{Name: "bench", Host: "127.0.0.1", Port: port(address)},
		Routes:     routes,
		NoLog:      true,
		NoSigs:     true,
	})
	if err != nil {
		return nil, err
	}
	go made.Start()
	if !made.ReadyForConnections(startLimit) {
		return nil, errors.New("nats-server is not ready")
	}
	s := &system{server: made, leads: index == 0}
	if err := s.connect(); err != nil {
		return nil, err
	}
	if index == 0 {
		return s, s.create()
	}
	return s, nil
}

func main() {
	dir := os.Args[1]
	address := harness.FreeAddress()
	harness.Serve(address, func(index int, members []string, plan harness.Plan) (harness.System, error) {
		return start(dir, address, index, members, plan)
	})
}
