// Command transactions tests with Porcupine whether a list-append history of SQL transactions is linearizable in each group of rows.
// tests/sql/test_isolation.py records the history, and explains why its workload must be linearizable.
//
// Usage: transactions FILE. Each line of the file is an operation in JSON. The exit code is 0 only for a linearizable history.
package main

import (
	"encoding/json"
	"log"
	"math"
	"os"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

const timeoutPerGroup = 2 * time.Minute

// rows has the value of a group's row in each table. All start empty.
type rows [3]string

// See Operation in tests/sql/test_isolation.py.
type operation struct {
	Group, Sent, Answered int64
	Outcome, Token        string
	Reads                 map[int]string
	Writes                []int
}

func longestReads(history []operation) (longest rows) {
	for _, op := range history {
		for table, value := range op.Reads {
			if op.Outcome == "ok" && len(value) > len(longest[table]) {
				longest[table] = value
			}
		}
	}
	return longest
}

func (op operation) apply(state, longest rows) (bool, rows) {
	for table, value := range op.Reads {
		if state[table] != value {
			return false, state
		}
	}
	for _, table := range op.Writes {
		state[table] += op.Token
		// Rows only grow, so an order that contradicts the longest read must fail later. This prunes a factorial search.
		if !strings.HasPrefix(longest[table], state[table]) && !strings.HasPrefix(state[table], longest[table]) {
			return false, state
		}
	}
	return true, state
}

func check(history []operation) porcupine.CheckResult {
	longest := longestReads(history)
	observed := strings.Join(longest[:], "")
	var timed []porcupine.Operation
	for _, op := range history {
		switch op.Outcome {
		case "ok":
			timed = append(timed, porcupine.Operation{Input: op, Call: op.Sent, Return: op.Answered})
		case "unknown":
			// If a read has its token, it has committed as a whole, possibly after the error. Otherwise no read depends on it.
			if strings.Contains(observed, op.Token) {
				timed = append(timed, porcupine.Operation{Input: op, Call: op.Sent, Return: math.MaxInt64})
			}
		case "aborted":
			// No state has its token, so a read of the token is illegal.
		default:
			log.Fatalf("the outcome %q is not ok, unknown or aborted", op.Outcome)
		}
	}
	model := porcupine.Model{
		Init: func() any { return rows{} },
		Step: func(state, input, _ any) (bool, any) { return input.(operation).apply(state.(rows), longest) },
	}
	return porcupine.CheckOperationsTimeout(model, timed, timeoutPerGroup)
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: transactions FILE")
	}
	file, err := os.Open(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	byGroup := map[int64][]operation{}
	for lines := json.NewDecoder(file); lines.More(); {
		var op operation
		if err := lines.Decode(&op); err != nil {
			log.Fatal(err)
		}
		byGroup[op.Group] = append(byGroup[op.Group], op)
	}
	if len(byGroup) == 0 {
		log.Fatal("the history is empty")
	}
	for group, history := range byGroup {
		if result := check(history); result != porcupine.Ok {
			log.Fatalf("the history of group %d in %s is %s", group, os.Args[1], result)
		}
	}
}
