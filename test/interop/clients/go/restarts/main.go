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

func main() {
	background := context.Background()
	client := must(clientv3.New(clientv3.Config{Endpoints: os.Args[1:]}))
	session := must(concurrency.NewSession(client, concurrency.WithTTL(10)))
	mutex := concurrency.NewMutex(session, "go/lock")
	must(0, mutex.Lock(background))
	events := client.Watch(background, key, clientv3.WithRev(mutex.Header().Revision))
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
	for seen := int64(0); seen < last; {
		response := <-events
		for _, event := range must(response.Events, response.Err()) {
			if event.Kv.Version != seen+1 {
				failures = append(failures, "missed an event")
			}
			seen = event.Kv.Version
		}
	}
	fmt.Println(string(must(json.Marshal(map[string]any{"calls": calls, "failures": failures}))))
}
