// Runs many of etcd's clients. Each keeps a lease alive, reads a key now and then, and watches that
// key with WithRequireLeader. It opens the watch again whenever it ends.
//
// For each line on its standard input, the program waits until every client has renewed its lease
// and received an event. Then it prints, as JSON, what has happened since the previous line.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"sync"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	key         = "key"
	callTimeout = time.Second
	pause       = 200 * time.Millisecond
)

var (
	clients    = flag.Int("clients", 120, "the number of clients")
	ttlSeconds = flag.Int64("ttl", 20, "the TTL of the leases")
	password   = flag.String("password", "", "the password of the user root")
	caFile     = flag.String("cacert", "", "the authority of the members' certificates")
	certFile   = flag.String("cert", "", "the certificate of the clients")
	keyFile    = flag.String("key", "", "the key of that certificate")

	background = context.Background()
)

type report struct {
	LostLeases       int   `json:"lostLeases"`
	LongestSilenceMs int64 `json:"longestSilenceMs"`
}

// mutex protects current, and the times of all applications.
var (
	mutex   sync.Mutex
	current report
)

type application struct {
	client                 *clientv3.Client
	renewedAt, lastEventAt time.Time
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func locked(work func()) {
	mutex.Lock()
	defer mutex.Unlock()
	work()
}

func connect() *clientv3.Client {
	config := clientv3.Config{Endpoints: flag.Args(), Logger: zap.NewNop()}
	if *password != "" {
		config.Username, config.Password = "root", *password
	}
	if *caFile != "" {
		files := transport.TLSInfo{TrustedCAFile: *caFile, CertFile: *certFile, KeyFile: *keyFile}
		config.TLS = must(files.ClientConfig())
	}
	return must(clientv3.New(config))
}

// repeat ignores errors, because calls at a member that is cut off must fail.
func repeat(client *clientv3.Client, operation clientv3.Op, interval time.Duration) {
	for ; ; time.Sleep(interval/2 + rand.N(interval)) {
		limited, cancel := context.WithTimeout(background, callTimeout)
		_, _ = client.Do(limited, operation)
		cancel()
	}
}

func (app *application) holdLease() {
	// Without this delay, all clients would renew at the same moment.
	time.Sleep(rand.N(time.Duration(*ttlSeconds) * time.Second / 3))
	for ; ; time.Sleep(pause) {
		lease, err := app.client.Grant(background, *ttlSeconds)
		if err != nil {
			continue
		}
		for range must(app.client.KeepAlive(background, lease.ID)) {
			locked(func() { app.renewedAt = time.Now() })
		}
		locked(func() { current.LostLeases++ })
	}
}

func (app *application) watch() {
	for ; ; time.Sleep(pause) {
		needsLeader, cancel := context.WithCancel(clientv3.WithRequireLeader(background))
		for response := range app.client.Watch(needsLeader, key) {
			if len(response.Events) > 0 {
				locked(app.recordEvent)
			}
		}
		cancel()
	}
}

func (app *application) recordEvent() {
	if !app.lastEventAt.IsZero() {
		silenceMs := time.Since(app.lastEventAt).Milliseconds()
		current.LongestSilenceMs = max(current.LongestSilenceMs, silenceMs)
	}
	app.lastEventAt = time.Now()
}

func waitUntilServed(applications []*application) {
	since := time.Now()
	for _, app := range applications {
		for isServed := false; !isServed; {
			locked(func() { isServed = app.renewedAt.After(since) && app.lastEventAt.After(since) })
			if !isServed {
				time.Sleep(pause)
			}
		}
	}
}

func main() {
	flag.Parse()
	applications := make([]*application, *clients)
	for index := range applications {
		app := &application{client: connect()}
		applications[index] = app
		go app.holdLease()
		go app.watch()
		go repeat(app.client, clientv3.OpGet(key), 3*time.Second)
	}
	go repeat(connect(), clientv3.OpPut(key, ""), pause)
	waitUntilServed(applications)
	fmt.Println("ready")

	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		waitUntilServed(applications)
		locked(func() {
			fmt.Println(string(must(json.Marshal(current))))
			current = report{}
		})
	}
}
