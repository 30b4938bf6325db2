// The two halves of etcd in the failover benchmark (test/bench/failover), both with default settings.
//
//	failover member NAME DIRECTORY CLIENT_URL PEER_URL CLUSTER
//	failover client ENDPOINT...
//
// The client is etcd's own, so it balances and retries as it does for any user. It reads lines of "NUMBER OPERATION KEY",
// runs them concurrently, and answers each with "NUMBER ok RESULT" or "NUMBER failed".
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"net/url"
	"os"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"
)

// The default timeout of Drumline's clients.
const timeout = 10 * time.Second

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func member(name, directory, clientURL, peerURL, cluster string) {
	config := embed.NewConfig()
	config.Name, config.Dir, config.InitialCluster, config.LogLevel = name, directory, cluster, "error"
	config.ListenClientUrls = []url.URL{*must(url.Parse(clientURL))}
	config.ListenPeerUrls = []url.URL{*must(url.Parse(peerURL))}
	config.AdvertiseClientUrls, config.AdvertisePeerUrls = config.ListenClientUrls, config.ListenPeerUrls
	log.Fatal(<-must(embed.StartEtcd(config)).Err())
}

// The key of "leader" is the endpoint of a member, and its result is that member's term if it leads, otherwise 0.
// The result of "version" is the number of puts of the key.
func run(client *clientv3.Client, operation, key string) (int64, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	switch operation {
	case "put":
		_, err := client.Put(ctx, key, "v")
		return 0, err
	case "version":
		answer, err := client.Get(ctx, key)
		if err != nil || len(answer.Kvs) == 0 {
			return 0, err
		}
		return answer.Kvs[0].Version, nil
	case "leader", "transfer":
		return ask(ctx, operation, strings.Split(key, ","))
	}
	return 0, errors.New("unknown operation")
}

// Asks the first endpoint on a new connection, because the shared client may still be in its backoff for a restarted member.
func ask(ctx context.Context, operation string, endpoints []string) (int64, error) {
	client := must(clientv3.New(clientv3.Config{Endpoints: endpoints[:1], Logger: zap.NewNop()}))
	defer client.Close()
	status, err := client.Status(ctx, endpoints[len(endpoints)-1])
	if err != nil {
		return 0, err
	}
	if operation == "transfer" {
		_, err = client.MoveLeader(ctx, status.Header.MemberId)
		return 0, err
	}
	if status.Leader != status.Header.MemberId {
		return 0, nil
	}
	return int64(status.RaftTerm), nil
}

func main() {
	if args := os.Args[2:]; os.Args[1] == "member" {
		member(args[0], args[1], args[2], args[3], args[4])
	}
	client := must(clientv3.New(clientv3.Config{Endpoints: os.Args[2:], Logger: zap.NewNop()}))
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		go func() {
			if result, err := run(client, words[1], words[2]); err == nil {
				fmt.Printf("%s ok %d\n", words[0], result)
			} else {
				fmt.Printf("%s failed\n", words[0])
			}
		}()
	}
}
