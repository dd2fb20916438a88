// Puts, gets, watches and holds a lock with etcd's client, until its standard input ends. Then it
// prints the number of its calls and all failures as JSON. It repeats no call itself.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"os"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

const key = "go/key"

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func connect(endpoints ...string) *clientv3.Client {
	config := clientv3.Config{Endpoints: endpoints, Username: "root", Password: "secret"}
	return must(clientv3.New(config))
}

func main() {
	background := context.Background()
	client := connect(os.Args[1:]...)
	session := must(concurrency.NewSession(client, concurrency.WithTTL(10)))
	mutex := concurrency.NewMutex(session, "go/lock")
	must(0, mutex.Lock(background))
	// Like etcdctl, the watches require a leader. The client logs in before each new stream.
	needsLeader := clientv3.WithRequireLeader(background)
	start := clientv3.WithRev(mutex.Header().Revision)
	watches := []clientv3.WatchChan{client.Watch(needsLeader, key, start)}
	for _, endpoint := range os.Args[1:] {
		watches = append(watches, connect(endpoint).Watch(needsLeader, key, start))
		watches = append(watches, connect(os.Args[1:]...).Watch(needsLeader, key, start))
	}
	for index, events := range watches {
		watches[index] = buffered(events)
	}
	running, stop := context.WithCancel(background)
	go func() {
		must(io.Copy(io.Discard, os.Stdin))
		stop()
	}()
	fmt.Println("ready")

	calls, failures := 0, []string{}
	for ; running.Err() == nil; time.Sleep(40 * time.Millisecond) {
		for _, operation := range []clientv3.Op{clientv3.OpPut(key, ""), clientv3.OpGet(key)} {
			limited, cancel := context.WithTimeout(background, 10*time.Second)
			if _, err := client.Do(limited, operation); err != nil {
				failures = append(failures, err.Error())
			}
			cancel()
			calls++
		}
	}

	if !must(client.Txn(background).If(mutex.IsOwner()).Commit()).Succeeded {
		failures = append(failures, "lost the lock")
	}
	last := must(client.Get(background, key)).Kvs[0].Version
	for _, events := range watches {
		if err := readAll(events, last); err != nil {
			failures = append(failures, "watch: "+err.Error())
		}
	}
	fmt.Println(string(must(json.Marshal(map[string]any{"calls": calls, "failures": failures}))))
}

// buffered reads the responses at once, because the client drops an error that is not read soon.
func buffered(events clientv3.WatchChan) clientv3.WatchChan {
	responses := make(chan clientv3.WatchResponse, 100_000)
	go func() {
		defer close(responses)
		for response := range events {
			responses <- response
		}
	}()
	return responses
}

// readAll expects one event for each version of the key, up to last.
func readAll(events clientv3.WatchChan, last int64) error {
	for seen := int64(0); seen < last; {
		response, isOpen := <-events
		if !isOpen || response.Err() != nil {
			return fmt.Errorf("ended: %v", response.Err())
		}
		for _, event := range response.Events {
			if seen++; event.Kv.Version != seen {
				return fmt.Errorf("missed version %d", seen)
			}
		}
	}
	return nil
}
