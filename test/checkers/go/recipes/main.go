// Checks a history of the recipes with Porcupine. The argument is a JSON file with the operations
// that ../../history.ts describes. Each violation is drawn in an HTML file beside it.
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

var specification = porcupine.Model{
	Init: func() any { return state{} },
	Step: func(s, input, _ any) (bool, any) {
		next, broken := step(s.(state), input.(*operation))
		return broken == "", next
	},
	Equal:             reflect.DeepEqual,
	DescribeOperation: func(input, _ any) string { return input.(*operation).String() },
	DescribeState:     func(s any) string { return fmt.Sprintf("%+v", s) },
}

func main() {
	histories := read(os.Args[1])
	exitCode := 0
	for _, object := range slices.Sorted(maps.Keys(histories)) {
		result, info := porcupine.CheckOperationsVerbose(specification, histories[object], timeout)
		if result != porcupine.Ok {
			fmt.Printf("VIOLATED %s: %s\n", object, result)
			explain(histories[object], info)
			page := filepath.Join(filepath.Dir(os.Args[1]), object+".html")
			check(porcupine.VisualizePath(specification, info, page))
			exitCode = 1
		}
	}
	os.Exit(exitCode)
}

// explain prints the operation that the longest legal order cannot take in, and the rule that it
// breaks there.
func explain(history []porcupine.Operation, info porcupine.LinearizationInfo) {
	var longest []int
	for _, order := range info.PartialLinearizations()[0] {
		if len(order) > len(longest) {
			longest = order
		}
	}
	var s state
	for _, index := range longest {
		s, _ = step(s, history[index].Input.(*operation))
	}
	var first *porcupine.Operation
	for index, entry := range history {
		if !slices.Contains(longest, index) && (first == nil || entry.Return < first.Return) {
			first = &entry
		}
	}
	if first != nil {
		_, broken := step(s, first.Input.(*operation))
		fmt.Printf("  %s after token %d: %s\n", first.Input, s.lastToken, broken)
	}
}

// read returns the history of each object. An operation with an unknown outcome lasts beyond all
// others, so it can take effect at any time after its call, or too late for anybody to see it.
func read(file string) map[string][]porcupine.Operation {
	text, err := os.ReadFile(file)
	check(err)
	var operations []*operation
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
