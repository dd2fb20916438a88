// The suite reads etcd's write-ahead log to learn which requests were persisted, and in which
// order. This file derives that list from what the clients have seen.
package main

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/tests/v3/robustness/client"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/traffic"
)

const (
	retryPause = 50 * time.Millisecond
	// A compaction keeps a random number of revisions below this limit.
	maxKeptRevisions = 50
)

// witness replaces the suite's compaction, which can remove a revision before any watch has
// recorded it. If the response to that write was lost too, nobody would know the revision.
type witness struct {
	sync.Mutex
	// All events up to this revision are recorded.
	revision int64
}

func (w *witness) latest() int64 {
	w.Lock()
	defer w.Unlock()
	return w.revision
}

func (w *witness) watch(watching context.Context, c *client.RecordingClient) {
	for ; watching.Err() == nil; time.Sleep(retryPause) {
		for response := range c.Watch(watching, "", w.latest()+1, true, false, false) {
			w.Lock()
			for _, event := range response.Events {
				w.revision = max(w.revision, event.Kv.ModRevision)
			}
			w.Unlock()
		}
	}
}

func (w *witness) compact(c *client.RecordingClient, finish <-chan struct{}) {
	for {
		select {
		case <-finish:
			return
		case <-time.After(traffic.CompactionDefault.Period):
			// The client records the outcome for the validation.
			c.Compact(ctx, max(1, w.latest()-rand.Int64N(maxKeptRevisions)))
		}
	}
}

// observations indexes a history.
type observations struct {
	// The transactions that changed keys according to their responses, by revision.
	acknowledged map[int64]model.EtcdRequest
	// The transactions without a response, by each of their puts. Values are unique.
	unanswered map[model.Event]model.EtcdRequest
	// The events of each revision, from the first watch of all keys that has them.
	events                    map[int64][]model.Event
	grants, failedCompactions []model.EtcdRequest
	lastRevision, lastTime    int64
	lastClient                int
}

// rebuildLog returns the persisted requests, and the reports to validate with them. It prefers
// responses to events, so that watches are compared with what the writers were told.
func rebuildLog(reports []report.ClientReport) ([]model.EtcdRequest, []report.ClientReport, error) {
	seen := observe(reports)
	persisted := seen.grants
	// The changes that only watches have reported, with the first revision of each.
	unclaimed := map[model.Event]int64{}
	var deletions []model.EtcdOperation
	for revision := int64(2); revision <= seen.lastRevision; revision++ {
		request, isKnown := seen.acknowledged[revision]
		if !isKnown {
			var err error
			if request, err = seen.explain(revision); err != nil {
				return nil, nil, err
			}
			for _, event := range seen.events[revision] {
				unclaimed[event] = cmp.Or(unclaimed[event], revision)
			}
			if !slices.ContainsFunc(seen.events[revision], isPut) {
				deletions = append(deletions, request.Txn.OperationsOnSuccess...)
			}
		}
		persisted = append(persisted, request)
	}
	for i := range reports {
		reports[i].KeyValue = slices.DeleteFunc(slices.Clone(reports[i].KeyValue),
			func(operation porcupine.Operation) bool { return hadNoEffect(operation, unclaimed) })
	}
	reports = delayCalls(reports, unclaimed)
	// If only one request deletes a key, the suite concludes that this request caused the deletion.
	// The cause may be a revoked lease, however. A request that deletes the key twice prevents that
	// conclusion. It begins after the history has ended, so it cannot excuse any response.
	failed := model.MaybeEtcdResponse{Error: "never sent"}
	reports = append(reports, report.ClientReport{KeyValue: []porcupine.Operation{{
		ClientId: seen.lastClient + 1, Call: seen.lastTime + 1, Return: seen.lastTime + 2,
		Input: transaction(slices.Repeat(deletions, 2)), Output: failed, Metadata: failed,
	}}})
	// The suite tries both outcomes for a failed compaction only if the list contains it.
	return append(persisted, seen.failedCompactions...), reports, nil
}

func observe(reports []report.ClientReport) *observations {
	seen := &observations{
		acknowledged: map[int64]model.EtcdRequest{},
		unanswered:   map[model.Event]model.EtcdRequest{},
		events:       map[int64][]model.Event{},
	}
	for _, one := range reports {
		for _, operation := range one.KeyValue {
			seen.addOperation(operation)
		}
		for _, watch := range one.Watch {
			if watch.Request.Key == "" {
				seen.addWatch(watch)
			}
		}
	}
	return seen
}

func (o *observations) addOperation(operation porcupine.Operation) {
	request, response := requestOf(operation), responseOf(operation)
	o.lastRevision = max(o.lastRevision, response.Revision)
	o.lastTime = max(o.lastTime, operation.Return)
	o.lastClient = max(o.lastClient, operation.ClientId)
	switch {
	case response.LeaseGrant != nil:
		o.grants = append(o.grants, request)
	case response.Txn != nil && changedKeys(request.Txn, response.Txn):
		o.acknowledged[response.Revision] = request
	case response.Error != "" && request.Type == model.Compact:
		o.failedCompactions = append(o.failedCompactions, request)
	case response.Error != "" && request.Type == model.Txn:
		for _, event := range eventsOf(request.Txn, model.PutOperation) {
			o.unanswered[event] = request
		}
	}
}

func (o *observations) addWatch(watch model.WatchOperation) {
	events := map[int64][]model.Event{}
	for _, response := range watch.Responses {
		for _, event := range response.Events {
			events[event.Revision] = append(events[event.Revision], event.Event)
		}
	}
	for revision, found := range events {
		o.lastRevision = max(o.lastRevision, revision)
		if o.events[revision] == nil {
			o.events[revision] = found
		}
	}
}

// explain returns a request that causes the events of a revision.
func (o *observations) explain(revision int64) (model.EtcdRequest, error) {
	var deletions []model.EtcdOperation
	for _, event := range o.events[revision] {
		if isPut(event) {
			request, wasSent := o.unanswered[event]
			if !wasSent {
				return request, fmt.Errorf("watch: no request explains %v at %d", event, revision)
			}
			return request, nil
		}
		deletions = append(deletions, model.EtcdOperation{
			Type: model.DeleteOperation, Delete: model.DeleteOptions{Key: event.Key},
		})
	}
	if deletions == nil {
		return model.EtcdRequest{}, fmt.Errorf("watch: revision %d was not delivered", revision)
	}
	return transaction(deletions), nil
}

// hadNoEffect reports whether a request failed and left no trace. Each failed request that remains
// can double the work of the validation. Removing one can only make the validation stricter.
func hadNoEffect(operation porcupine.Operation, unclaimed map[model.Event]int64) bool {
	request, failure := requestOf(operation), responseOf(operation).Error
	if failure == "" {
		return false
	}
	if request.Type != model.Txn {
		return request.Type == model.LeaseGrant || failure == rpctypes.ErrLeaseNotFound.Error()
	}
	return firstTrace(request.Txn, unclaimed) == 0
}

// firstTrace returns the first revision that a failed transaction can have caused, or 0.
func firstTrace(request *model.TxnRequest, unclaimed map[model.Event]int64) (first int64) {
	traces := eventsOf(request, model.PutOperation)
	if traces == nil {
		traces = eventsOf(request, model.DeleteOperation)
	}
	for _, event := range traces {
		if revision, ok := unclaimed[event]; ok {
			first = min(revision, cmp.Or(first, revision))
		}
	}
	return first
}

func changedKeys(request *model.TxnRequest, response *model.TxnResponse) bool {
	branch := request.OperationsOnSuccess
	if response.Failure {
		branch = request.OperationsOnFailure
	}
	for i, operation := range branch {
		if operation.Type == model.PutOperation || response.Results[i].Deleted > 0 {
			return true
		}
	}
	return false
}

// eventsOf returns the puts or the deletions that a transaction can cause.
func eventsOf(request *model.TxnRequest, kind model.OperationType) (events []model.Event) {
	for _, operation := range request.AllOperations() {
		event := model.Event{Type: operation.Type, Key: operation.Delete.Key}
		if isPut(event) {
			event.Key, event.Value = operation.Put.Key, operation.Put.Value
		}
		if event.Type == kind {
			events = append(events, event)
		}
	}
	return events
}

func transaction(steps []model.EtcdOperation) model.EtcdRequest {
	return model.EtcdRequest{Type: model.Txn, Txn: &model.TxnRequest{OperationsOnSuccess: steps}}
}

func isPut(event model.Event) bool { return event.Type == model.PutOperation }

func requestOf(operation porcupine.Operation) model.EtcdRequest {
	return operation.Input.(model.EtcdRequest)
}

func responseOf(operation porcupine.Operation) model.MaybeEtcdResponse {
	return operation.Output.(model.MaybeEtcdResponse)
}
