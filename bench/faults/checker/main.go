// Command checker tests with Porcupine whether a history of integer registers is linearizable. All registers start at 0.
//
// Usage: checker FILE. Each line of the file is an operation in JSON. The exit code is 0 only for a linearizable history.
package main

import (
	"encoding/json"
	"log"
	"math"
	"os"
	"time"

	"github.com/anishathalye/porcupine"
)

const timeoutPerKey = 2 * time.Minute

// See Operation in ../workload.py.
type operation struct {
	Key, Kind                       string
	Value, Expected, Sent, Answered int64
	Result                          *int64
}

// apply returns the result of an operation, and the register after it.
func (op operation) apply(register int64) (int64, int64) {
	switch op.Kind {
	case "read":
		return register, register
	case "write":
		return op.Value, op.Value
	case "increment":
		return register + 1, register + 1
	case "cas":
		if register == op.Expected {
			return 1, op.Value
		}
		return 0, register
	}
	panic("unknown kind of operation: " + op.Kind)
}

var model = porcupine.Model{
	Init: func() any { return int64(0) },
	Step: func(register, input, _ any) (bool, any) {
		op := input.(operation)
		result, next := op.apply(register.(int64))
		return op.Result == nil || *op.Result == result, next
	},
}

func check(history []operation) porcupine.CheckResult {
	var timed []porcupine.Operation
	for _, op := range history {
		if op.Result != nil {
			timed = append(timed, porcupine.Operation{Input: op, Call: op.Sent, Return: op.Answered})
		} else if op.Kind != "read" {
			// It may take effect at any later time. After all other operations is the same as never.
			timed = append(timed, porcupine.Operation{Input: op, Call: op.Sent, Return: math.MaxInt64})
		}
	}
	return porcupine.CheckOperationsTimeout(model, timed, timeoutPerKey)
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: checker FILE")
	}
	file, err := os.Open(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	byKey := map[string][]operation{}
	for lines := json.NewDecoder(file); lines.More(); {
		var op operation
		if err := lines.Decode(&op); err != nil {
			log.Fatal(err)
		}
		byKey[op.Key] = append(byKey[op.Key], op)
	}
	if len(byKey) == 0 {
		log.Fatal("the history is empty")
	}
	for key, history := range byKey {
		if result := check(history); result != porcupine.Ok {
			log.Fatalf("the history of key %q is %s", key, result)
		}
	}
}
