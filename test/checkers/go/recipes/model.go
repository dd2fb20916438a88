// The specification of the recipes.
package main

import (
	"fmt"
	"slices"
)

type operation struct {
	Object, Kind, Service, Lease string
	Client                       int
	Call                         int64
	// Nil if the outcome is unknown.
	Return, Value *int64
	Token, Amount int64
	Permits       int
	// Ticks are numbered consecutively. These fields are zero outside of a job.
	Tick, Attempt, LastCompleted int64
	// These fields are zero except in an action of the operator.
	Deadline, FirstWaiter, Revision int64
	Tokens                          []int64
	Leases                          []string
}

func (o *operation) String() string {
	switch {
	case o.Deadline != 0:
		return fmt.Sprintf("%s(%v)", o.Kind, o.Tokens)
	case o.Tick != 0:
		return fmt.Sprintf("%s(%d), tick %d, attempt %d", o.Kind, o.Token, o.Tick, o.Attempt)
	case o.Value != nil:
		return fmt.Sprintf("%s(%d) = %d", o.Kind, o.Amount, *o.Value)
	case o.Service != "":
		return fmt.Sprintf("%s(%d) at the %s service", o.Kind, o.Token, o.Service)
	}
	return fmt.Sprintf("%s(%d)", o.Kind, max(o.Token, o.Amount))
}

// takes returns whether this action of the operator ends the claim that has the token.
func (o *operation) takes(token int64) bool {
	switch o.Kind {
	case "delete":
		return slices.Contains(o.Tokens, token)
	case "repair":
		return token < o.Revision && !slices.Contains(o.Tokens, token)
	}
	return token < o.Revision
}

type owner struct {
	token int64
	// The number of owners that this one tolerates, including itself.
	permits int
	// Zero unless the operator has ended the claim. The owner cannot know that at once, so it may
	// overlap with its successors until this time.
	deadline int64
}

// state is the state of one lock, semaphore, election, `once` key, counter, job or assigned item.
type state struct {
	owners    []owner
	lastToken int64
	// Whether the work of `once` was ever completed, and whether its key still says so.
	wasDone, isDone bool
	count           int64
	run             run
	// What the operator has done so far.
	actions []*operation
	// The tokens of the keys in the data of a restore or a repair, until the next owner begins.
	restored []int64
}

// run is the latest attempt of a job.
type run struct {
	tick, attempt int64
	// Whether the work of any attempt of this tick has returned.
	hasSucceeded bool
	// Whether the job has lost its state since. It may then leave out ticks, but not repeat one.
	isForgotten bool
}

// allows returns whether the attempt o may follow r.
func (r run) allows(o *operation) bool {
	switch {
	case o.Tick <= o.LastCompleted:
		return false
	case r.isForgotten:
		return o.Tick > r.tick
	case o.Tick == r.tick:
		return o.Attempt > r.attempt
	}
	return r.tick == 0 || (r.hasSucceeded && o.Tick == r.tick+1)
}

// step returns the next state, and the rule that the operation breaks. That is empty if the
// operation is allowed.
func step(s state, o *operation) (state, string) {
	switch o.Kind {
	case "acquire":
		return acquire(s, o)
	case "release":
		index := slices.IndexFunc(s.owners, func(one owner) bool { return one.token == o.Token })
		if index < 0 {
			return s, "it is not an owner"
		}
		deadline := s.owners[index].deadline
		s.owners = slices.Delete(slices.Clone(s.owners), index, index+1)
		return s, unless(deadline == 0 || o.Call <= deadline, "the owner was not told in time")
	case "fenced-write":
		isCurrent := o.Token == s.lastToken && !s.isTaken(o.Token)
		return s, unless(isCurrent || slices.Contains(s.restored, o.Token), "its token is outdated")
	case "complete":
		s.wasDone, s.isDone = true, true
		return s, ""
	case "skip":
		// A completion that is sent again can write a key that the operator has just removed.
		return s, unless(s.wasDone, "the work was not done")
	case "succeed":
		s.run.hasSucceeded = s.run.hasSucceeded || o.Tick == s.run.tick
		return s, ""
	case "add", "get":
		s.count += o.Amount
		return s, unless(o.Value == nil || *o.Value == s.count, "the value is not the sum")
	case "delete", "restore", "repair":
		return intervene(s, o)
	}
	panic("unknown operation " + o.Kind)
}

func acquire(s state, o *operation) (state, string) {
	owners := append(slices.Clone(s.owners), owner{token: o.Token, permits: o.Permits})
	valid := slices.DeleteFunc(slices.Clone(owners), func(one owner) bool { return one.deadline != 0 })
	endsLease := func(action *operation) bool { return slices.Contains(action.Leases, o.Lease) }
	switch {
	case o.Token <= s.lastToken:
		return s, "its token is not greater than the previous one"
	case s.isTaken(o.Token):
		return s, "its key was deleted, or is from before a restore"
	case slices.ContainsFunc(s.actions, endsLease):
		return s, "its lease is from before a restore"
	case slices.ContainsFunc(valid, func(one owner) bool { return len(valid) > one.permits }):
		return s, "there are too many owners"
	case s.isDone:
		return s, "the work is done"
	case o.Tick != 0 && !s.run.allows(o):
		return s, "this attempt is not due"
	}
	s.owners, s.lastToken, s.restored = owners, o.Token, nil
	s.run = run{o.Tick, o.Attempt, o.Tick == s.run.tick && s.run.hasSucceeded, false}
	return s, ""
}

func intervene(s state, o *operation) (state, string) {
	s.actions = append(slices.Clone(s.actions), o)
	s.owners = slices.Clone(s.owners)
	for index, one := range s.owners {
		if one.deadline == 0 && o.takes(one.token) {
			s.owners[index].deadline = o.Deadline
		}
	}
	if o.Kind != "delete" {
		s.restored = o.Tokens
	} else {
		s.restored = slices.DeleteFunc(slices.Clone(s.restored), o.takes)
	}
	if o.Value != nil {
		s.count = *o.Value
		s.isDone = s.isDone && *o.Value != 0
		s.run.isForgotten = true
	}
	isWaiting := o.FirstWaiter == 0 || o.FirstWaiter > s.lastToken
	return s, unless(isWaiting, "a key got the lock while it had to wait")
}

func (s state) isTaken(token int64) bool {
	return slices.ContainsFunc(s.actions, func(action *operation) bool { return action.takes(token) })
}

func unless(isAllowed bool, rule string) string {
	if isAllowed {
		return ""
	}
	return rule
}
