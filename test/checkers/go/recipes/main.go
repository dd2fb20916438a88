// Checks a history of the recipes with Porcupine. The argument is a JSON file with the operations
// that ../../recipes-child.ts describes. Each violation is drawn in an HTML file beside it.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

const timeout = 2 * time.Minute

type operation struct {
	Object, Kind string
	Client       int
	Call         int64
	// Nil if the outcome is unknown.
	Return, Value *int64
	Token, Amount int64
	Permits       int
	// Ticks are numbered consecutively. These fields are zero outside of a job.
	Tick, Attempt, LastCompleted int64
}

type owner struct {
	token int64
	// The number of owners that this one tolerates, including itself.
	permits int
}

// state is the state of one lock, semaphore, election, `once` key, counter, job or assigned item.
type state struct {
	owners    []owner
	lastToken int64
	isDone    bool
	count     int64
	run       run
}

// run is the latest attempt of a job.
type run struct {
	tick, attempt int64
	// Whether the work of any attempt of this tick has returned.
	hasSucceeded bool
}

// begin returns whether the attempt o may follow r, and the job's next state.
func (r run) begin(o operation) (bool, run) {
	isOpen := o.Tick > o.LastCompleted
	if o.Tick == r.tick {
		return isOpen && o.Attempt > r.attempt, run{o.Tick, o.Attempt, r.hasSucceeded}
	}
	isNext := r.tick == 0 || (r.hasSucceeded && o.Tick == r.tick+1)
	return isOpen && isNext, run{o.Tick, o.Attempt, false}
}

// step is the specification. It returns whether the operation is allowed, and the next state.
func step(s state, o operation) (bool, state) {
	switch o.Kind {
	case "acquire":
		if o.Tick != 0 {
			var isDue bool
			if isDue, s.run = s.run.begin(o); !isDue {
				return false, s
			}
		}
		isNewest := o.Token > s.lastToken
		s.lastToken = o.Token
		s.owners = append(slices.Clone(s.owners), owner{o.Token, o.Permits})
		isExceeded := func(one owner) bool { return len(s.owners) > one.permits }
		return isNewest && !s.isDone && !slices.ContainsFunc(s.owners, isExceeded), s
	case "release":
		isIt := func(one owner) bool { return one.token == o.Token }
		wasOwner := slices.ContainsFunc(s.owners, isIt)
		s.owners = slices.DeleteFunc(slices.Clone(s.owners), isIt)
		return wasOwner, s
	case "fenced-write":
		return o.Token == s.lastToken, s
	case "complete":
		s.isDone = true
		return true, s
	case "skip":
		return s.isDone, s
	case "succeed":
		s.run.hasSucceeded = s.run.hasSucceeded || o.Tick == s.run.tick
		return true, s
	case "add":
		s.count += o.Amount
		return o.Value == nil || *o.Value == s.count, s
	case "get":
		return *o.Value == s.count, s
	}
	panic("unknown operation " + o.Kind)
}

var specification = porcupine.Model{
	Init:  func() any { return state{} },
	Step:  func(s, input, _ any) (bool, any) { return step(s.(state), input.(operation)) },
	Equal: reflect.DeepEqual,
	DescribeOperation: func(input, _ any) string {
		o := input.(operation)
		if o.Tick != 0 {
			return fmt.Sprintf("%s(%d), tick %d, attempt %d", o.Kind, o.Token, o.Tick, o.Attempt)
		}
		if o.Value != nil {
			return fmt.Sprintf("%s(%d) = %d", o.Kind, o.Amount, *o.Value)
		}
		return fmt.Sprintf("%s(%d)", o.Kind, max(o.Token, o.Amount))
	},
	DescribeState: func(s any) string { return fmt.Sprintf("%+v", s) },
}

func main() {
	histories := read(os.Args[1])
	exitCode := 0
	for _, object := range slices.Sorted(maps.Keys(histories)) {
		result, info := porcupine.CheckOperationsVerbose(specification, histories[object], timeout)
		if result != porcupine.Ok {
			fmt.Printf("VIOLATED %s: %s\n", object, result)
			page := filepath.Join(filepath.Dir(os.Args[1]), object+".html")
			check(porcupine.VisualizePath(specification, info, page))
			exitCode = 1
		}
	}
	os.Exit(exitCode)
}

// read returns the history of each object. An operation with an unknown outcome lasts beyond all
// others, so it can take effect at any time after its call, or too late for anybody to see it.
func read(file string) map[string][]porcupine.Operation {
	text, err := os.ReadFile(file)
	check(err)
	var operations []operation
	check(json.Unmarshal(text, &operations))
	var end int64
	for _, o := range operations {
		end = max(end, o.Call+1)
	}
	histories := map[string][]porcupine.Operation{}
	for _, o := range operations {
		entry := porcupine.Operation{ClientId: o.Client, Input: o, Call: o.Call, Return: end}
		if o.Return != nil {
			entry.Return = *o.Return
		}
		histories[o.Object] = append(histories[o.Object], entry)
	}
	return histories
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
