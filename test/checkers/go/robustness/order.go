// Porcupine tries requests in the order in which they begin. After an outage, many are concurrent,
// and undoing one wrong choice can use up all memory. This file delays the beginning of a request
// until the requests that must precede it have begun. That can only make the validation stricter.
package main

import (
	"maps"
	"math"
	"slices"

	"github.com/anishathalye/porcupine"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
)

// delayCalls returns a copy of the reports with later calls. If a request would then begin after its
// end, the history is not linearizable, and it keeps its real times for Porcupine's drawing.
func delayCalls(reports []report.ClientReport, unclaimed map[model.Event]int64) []report.ClientReport {
	delayed := slices.Clone(reports)
	var operations []*porcupine.Operation
	for i := range delayed {
		delayed[i].KeyValue = slices.Clone(delayed[i].KeyValue)
		for j := range delayed[i].KeyValue {
			operation := &delayed[i].KeyValue[j]
			operations = append(operations, operation)
			// As in the suite, a write can take effect after its client has given up.
			if request := requestOf(*operation); !request.IsRead() && hasFailed(operation) {
				operation.Return = math.MaxInt64
			}
		}
	}
	followLowerRevisions(operations, unclaimed)
	delayCompactions(operations)
	for _, operation := range operations {
		if operation.Call >= operation.Return {
			return reports
		}
	}
	return delayed
}

// followLowerRevisions relies on the rule that the revision never falls.
func followLowerRevisions(operations []*porcupine.Operation, unclaimed map[model.Event]int64) {
	byRevision := map[int64][]*porcupine.Operation{}
	for _, operation := range operations {
		revision := responseOf(*operation).Revision
		if request := requestOf(*operation); request.Type == model.Txn && hasFailed(operation) {
			revision = firstTrace(request.Txn, unclaimed)
		}
		if revision > 0 {
			byRevision[revision] = append(byRevision[revision], operation)
		}
	}
	var latestCall int64
	for _, revision := range slices.Sorted(maps.Keys(byRevision)) {
		latestLowerCall := latestCall
		for _, operation := range byRevision[revision] {
			beginAfter(operation, latestLowerCall)
			// For a failed request, this revision may be only a lower bound.
			if !hasFailed(operation) {
				latestCall = max(latestCall, operation.Call)
			}
		}
	}
}

// delayCompactions relies on the rule that a request for a compacted revision is refused.
func delayCompactions(operations []*porcupine.Operation) {
	for _, compaction := range operations {
		request := requestOf(*compaction)
		if request.Type != model.Compact || responseOf(*compaction).ClientError != "" {
			continue
		}
		for _, other := range operations {
			if older := requestedRevision(other); 0 < older && older < request.Compact.Revision {
				beginAfter(compaction, other.Call)
			}
		}
	}
}

// requestedRevision returns the revision that a successful read or compaction has asked for, or 0.
func requestedRevision(operation *porcupine.Operation) int64 {
	request := requestOf(*operation)
	switch {
	case hasFailed(operation) || responseOf(*operation).ClientError != "":
		return 0
	case request.Type == model.Range:
		return request.Range.Revision
	case request.Type == model.Compact:
		return request.Compact.Revision
	}
	return 0
}

func beginAfter(operation *porcupine.Operation, moment int64) {
	operation.Call = max(operation.Call, moment+1)
}

func hasFailed(operation *porcupine.Operation) bool { return responseOf(*operation).Error != "" }
