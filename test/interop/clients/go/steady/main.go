// The steady load of `npm run bench -- --steady`, which imitates a small Kubernetes control plane.
//
// It writes the objects, prints a line, and waits for a line on its input. It then prints a line
// when the measurement begins, and the latencies as JSON when it ends. It exits at the first error
// or wrong answer, because the speed of errors says nothing.
package main

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	random "math/rand/v2"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	prefix             = "/registry/objects/"
	valueBytes         = 3000
	listKeys           = 500
	listsPerSecond     = 4
	leasesPerSecond    = 10
	leaseSeconds       = 5
	compactionInterval = 15 * time.Second
	concurrentFills    = 32
	eventTimeout       = 30 * time.Second
	// With two loads, a lease then expires in a turn of its own load.
	turnLength = leaseSeconds * time.Second / 4
)

var (
	endpoints = flag.String("endpoints", "", "client URLs of the members, with commas")
	objects   = flag.Int("objects", 20000, "number of objects")
	updates   = flag.Int("updates", 80, "updates per second")
	warmUp    = flag.Duration("warm-up", 8*time.Second, "load before the measurement")
	window    = flag.Duration("window", time.Minute, "length of the measurement")
	caFile    = flag.String("cacert", "", "authority of the members' certificates")
	user      = flag.String("user", "", "name:password")
	loads     = flag.Int("loads", 1, "number of loads that take turns")
	index     = flag.Int("index", 0, "number of loads whose turn comes before this one")

	ctx     = context.Background()
	started = time.Now()
)

// latencies holds the latencies of the requests that began within the measurement, by kind, in ms.
type latencies struct {
	sync.Mutex
	from   time.Duration
	byKind map[string][]float64
}

func (l *latencies) add(kind string, sentAt time.Duration) {
	ms := float64(time.Since(started)-sentAt) / float64(time.Millisecond)
	l.Lock()
	defer l.Unlock()
	if sentAt >= l.from {
		l.byKind[kind] = append(l.byKind[kind], ms)
	}
}

type load struct {
	clients []*clientv3.Client
	times   latencies
	// Requests in progress, and events that have yet to arrive.
	pending       sync.WaitGroup
	missingEvents atomic.Int64
	// The revision at the last compaction, which the next one uses, as in Kubernetes.
	lastRevision atomic.Int64
}

func main() {
	flag.Parse()
	l := &load{times: latencies{byKind: map[string][]float64{}}}
	for _, endpoint := range strings.Split(*endpoints, ",") {
		l.clients = append(l.clients, connect(endpoint))
	}
	l.fill()
	l.lastRevision.Store(must(l.clients[0].Get(ctx, keyOf(0))).Header.Revision)
	for _, client := range l.clients {
		go l.watch(client, l.lastRevision.Load()+1)
	}

	fmt.Println("filled")
	must(fmt.Scanln())

	l.times.from = time.Since(started) + withPauses(*warmUp)
	l.every(time.Second/time.Duration(*updates), l.update)
	l.every(time.Second/listsPerSecond, l.list)
	l.every(time.Second/leasesPerSecond, l.lease)
	l.every(compactionInterval, l.compact)
	time.Sleep(withPauses(*warmUp))
	fmt.Println("measuring")
	l.pending.Wait()
	for deadline := time.Now().Add(eventTimeout); l.missingEvents.Load() != 0; {
		if time.Now().After(deadline) {
			log.Fatalf("%d events did not arrive", l.missingEvents.Load())
		}
		time.Sleep(time.Millisecond)
	}
	l.times.Lock()
	must(os.Stdout.Write(append(must(json.Marshal(l.times.byKind)), '\n')))
}

func connect(endpoint string) *clientv3.Client {
	config := clientv3.Config{Endpoints: []string{endpoint}, DialTimeout: 10 * time.Second}
	config.Username, config.Password, _ = strings.Cut(*user, ":")
	if *caFile != "" {
		config.TLS = must(transport.TLSInfo{TrustedCAFile: *caFile}.ClientConfig())
	}
	return must(clientv3.New(config))
}

// every calls request once in each interval, at a random moment of it, with the clients in turn. It
// does not wait for earlier requests.
func (l *load) every(interval time.Duration, request func(*clientv3.Client)) {
	begin := time.Now()
	l.pending.Go(func() {
		for n := 0; ; n++ {
			at := time.Duration(n)*interval + random.N(interval)
			if at > *warmUp+*window {
				return
			}
			time.Sleep(time.Until(begin.Add(withPauses(at))))
			l.pending.Go(func() { request(l.clients[n%len(l.clients)]) })
		}
	})
}

// withPauses adds the turns of the other loads to a time in the schedule of this one.
func withPauses(at time.Duration) time.Duration {
	pauses := *index + int(at/turnLength)*(*loads-1)
	return at + time.Duration(pauses)*turnLength
}

func (l *load) fill() {
	var next atomic.Int64
	var writers sync.WaitGroup
	for writer := range concurrentFills {
		writers.Go(func() {
			for n := int(next.Add(1)) - 1; n < *objects; n = int(next.Add(1)) - 1 {
				must(l.clients[writer%len(l.clients)].Put(ctx, keyOf(n), valueAt(0)))
			}
		})
	}
	writers.Wait()
}

func (l *load) update(client *clientv3.Client) {
	key := keyOf(random.N(*objects))
	sentAt := time.Since(started)
	found := must(client.Get(ctx, key)).Kvs
	l.times.add("get", sentAt)
	if len(found) != 1 || len(found[0].Value) != valueBytes {
		log.Fatalf("wrong answer for %s", key)
	}

	sentAt = time.Since(started)
	response := must(client.Txn(ctx).
		If(clientv3.Compare(clientv3.ModRevision(key), "=", found[0].ModRevision)).
		Then(clientv3.OpPut(key, valueAt(sentAt))).
		Else(clientv3.OpGet(key)).
		Commit())
	l.times.add("update", sentAt)
	if response.Succeeded {
		l.missingEvents.Add(int64(len(l.clients)))
	}
}

func (l *load) watch(client *clientv3.Client, revision int64) {
	options := []clientv3.OpOption{
		clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithRev(revision),
	}
	for response := range client.Watch(ctx, prefix, options...) {
		if err := response.Err(); err != nil {
			log.Fatal(err)
		}
		for _, event := range response.Events {
			if event.PrevKv == nil {
				log.Fatalf("the event of %s lacks the previous value", event.Kv.Key)
			}
			l.times.add("event", time.Duration(binary.BigEndian.Uint64(event.Kv.Value)))
			l.missingEvents.Add(-1)
		}
	}
	log.Fatal("a watch has ended")
}

func (l *load) list(client *clientv3.Client) {
	from := keyOf(random.N(*objects - listKeys + 1))
	end := clientv3.WithRange(clientv3.GetPrefixRangeEnd(prefix))
	sentAt := time.Since(started)
	response := must(client.Get(ctx, from, end, clientv3.WithLimit(listKeys)))
	l.times.add("list", sentAt)
	if len(response.Kvs) != listKeys {
		log.Fatalf("a list from %s has %d keys", from, len(response.Kvs))
	}
}

func (l *load) lease(client *clientv3.Client) {
	id := must(client.Grant(ctx, leaseSeconds)).ID
	must(client.Put(ctx, fmt.Sprintf("/registry/leases/%x", id), "held", clientv3.WithLease(id)))
}

func (l *load) compact(client *clientv3.Client) {
	current := must(client.Get(ctx, keyOf(0))).Header.Revision
	if revision := l.lastRevision.Swap(current); revision < current {
		must(client.Compact(ctx, revision))
	}
}

func keyOf(object int) string {
	return fmt.Sprintf("%s%08d", prefix, object)
}

// valueAt returns random bytes that begin with the time, so that a watch can measure its delay.
func valueAt(sentAt time.Duration) string {
	value := make([]byte, valueBytes)
	must(rand.Read(value))
	binary.BigEndian.PutUint64(value, uint64(sentAt))
	return string(value)
}

func must[T any](result T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return result
}
