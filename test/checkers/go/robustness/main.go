// Sends the traffic of etcd's robustness suite to a cluster until a line arrives on standard input,
// and then validates the history with the suite. ../../robustness.ts provides members and faults.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/tests/v3/framework/e2e"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
	"go.uber.org/zap"
	"golang.org/x/time/rate"
)

const (
	keyCount          = 10
	finishTimeout     = 2 * time.Minute
	validationTimeout = 5 * time.Minute
)

type workload struct {
	traffic.Traffic
	pace traffic.KeyValue
}

var workloads = map[string]workload{
	"etcd-put":          {traffic.EtcdPut, traffic.KeyValueHigh},
	"etcd-leases":       {traffic.EtcdPutDeleteLease, traffic.KeyValueMedium},
	"kubernetes":        {traffic.Kubernetes, traffic.KeyValueHigh},
	"kubernetes-delete": {traffic.KubernetesCreateDelete, traffic.KeyValueMedium},
}

var (
	addresses = flag.String("endpoints", "", "client addresses of the members, with commas")
	name      = flag.String("traffic", "", "name of the workload")
	folder    = flag.String("folder", "", "where to save the history")

	ctx    = context.Background()
	logger = must(zap.NewProduction(
		zap.IncreaseLevel(zap.ErrorLevel), zap.AddStacktrace(zap.PanicLevel)))
)

func main() {
	flag.Parse()
	log.SetFlags(0)
	// With the suite's 200 ms, few requests succeed on a busy machine.
	traffic.RequestTimeout = time.Second
	load, endpoints := workloads[*name], strings.Split(*addresses, ",")
	reports := record(load, endpoints)
	hashError := compareHashes(endpoints)
	// Save the history first, because the validation may be killed for lack of memory.
	saved := must(report.NewTestReport(logger, filepath.Join(*folder, "clients"), nil, nil))
	saved.SetClientReports(reports)
	check(saved.SaveEtcdData())
	if err := judge(load, reports); err != nil {
		log.Fatal("VIOLATED ", err)
	}
	check(hashError)
	requests, events := 0, 0
	for _, one := range reports {
		events += one.WatchEventCount()
		for _, operation := range one.KeyValue {
			if responseOf(operation).Error == "" {
				requests++
			}
		}
	}
	fmt.Printf("%d responses and %d watch events are valid\n", requests, events)
}

func record(load workload, endpoints []string) []report.ClientReport {
	ids := identity.NewIDProvider()
	clients := client.NewSet(ids, time.Now())
	check(traffic.CheckEmptyDatabaseAtStart(ctx, logger, endpoints, clients))

	var senders, watchers sync.WaitGroup
	finish, lastRevision := make(chan struct{}), make(chan int64, 1)
	watchers.Go(func() {
		check(client.CollectClusterWatchEvents(ctx, client.CollectClusterWatchEventsParam{
			Lg: logger, Endpoints: endpoints, MaxRevisionChan: lastRevision, ClientSet: clients,
		}))
	})
	watching, stopWatching := context.WithCancel(ctx)
	seen := &witness{revision: 1}
	for _, endpoint := range endpoints {
		watchers.Go(func() { seen.watch(watching, must(clients.NewClient([]string{endpoint}))) })
	}
	senders.Go(func() { seen.compact(must(clients.NewClient(endpoints)), finish) })

	limiter := rate.NewLimiter(rate.Limit(load.pace.MaximalQPS), load.pace.BurstableQPS)
	keys, objects := traffic.NewKeyStore(keyCount, "key"), traffic.NewKubernetesStorage()
	deletes := traffic.NewConcurrencyLimiter(load.pace.MaxNonUniqueRequestConcurrency)
	check(traffic.SimulateKeyValueTraffic(ctx, &senders, &load.pace, endpoints, clients, load,
		traffic.RunTrafficLoopParam{
			QPSLimiter: limiter, KeyStore: keys, Storage: objects, Finish: finish, IDs: ids,
			LeaseIDStorage:                     identity.NewLeaseIDStorage(),
			NonUniqueRequestConcurrencyLimiter: deletes,
		}))
	watches := traffic.WatchDefault
	check(traffic.SimulateWatchTraffic(ctx, &senders, &watches, endpoints, clients, load,
		traffic.RunWatchLoopParam{
			QPSLimiter: limiter, KeyStore: keys, Storage: objects, Finish: finish,
			Config: watches, Logger: logger,
		}))

	must(fmt.Scanln())
	defer time.AfterFunc(finishTimeout, func() {
		log.Fatal("VIOLATED the last write did not reach the watchers of all members")
	}).Stop()
	close(finish)
	senders.Wait()
	// The validation requires that the history ends with a successful write.
	last := must(must(clients.NewClient(endpoints)).Put(ctx, "end", "end")).Header.Revision
	lastRevision <- last
	for seen.latest() < last {
		time.Sleep(retryPause)
	}
	stopWatching()
	watchers.Wait()
	return clients.Reports()
}

func judge(load workload, reports []report.ClientReport) error {
	persisted, reports, err := rebuildLog(slices.Clone(reports))
	if err != nil {
		return err
	}
	config := validate.Config{ExpectRevisionUnique: load.ExpectUniqueRevision()}
	result := validate.ValidateAndReturnVisualize(
		logger, config, reports, persisted, validationTimeout)
	if order := result.Linearization; order.Status == validate.Failure {
		page := filepath.Join(*folder, "history.html")
		check(porcupine.VisualizePath(order.Model, order.Info, page))
	}
	return result.Error()
}

// member is the part of an etcd process that the suite needs to compare hashes.
type member struct {
	e2e.EtcdProcess
	endpoint string
}

func (m member) EndpointsGRPC() []string { return []string{m.endpoint} }

func compareHashes(endpoints []string) error {
	cluster := &e2e.EtcdProcessCluster{}
	for _, endpoint := range endpoints {
		cluster.Procs = append(cluster.Procs, member{endpoint: endpoint})
	}
	limited, cancel := context.WithTimeout(ctx, finishTimeout)
	defer cancel()
	return client.CheckEndOfTestHashKV(limited, cluster)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](result T, err error) T {
	check(err)
	return result
}
