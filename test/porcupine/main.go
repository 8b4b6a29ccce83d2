// Checks a key-value history for linearizability with the third-party Porcupine checker. Reads one
// call per JSON line from standard input. Prints `ok`, `unknown` on timeout, or `illegal` followed
// by the shortest single-key history that is not linearizable.
package main

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"math"
	"os"
	"time"

	"github.com/anishathalye/porcupine"
)

// Call is one input line. A call without a return time may take effect at any later time, or never.
type Call struct {
	Client   int     `json:"client"`
	Op       string  `json:"op"`
	Key      string  `json:"key"`
	Value    *string `json:"value"`    // the value written, or read by `get`; null if the key is missing
	Expected *string `json:"expected"` // for `cas`; null: the key must not exist
	CallUs   int64   `json:"callUs"`
	ReturnUs *int64  `json:"returnUs"`
	Ok       bool    `json:"ok"` // false if a `cas` failed its comparison
	line     string
}

// held is the value of a key, in a form that is comparable with ==.
type held struct {
	exists bool
	value  string
}

func heldBy(value *string) held {
	if value == nil {
		return held{}
	}
	return held{true, *value}
}

func step(state, input, _ interface{}) (bool, interface{}) {
	call := input.(Call)
	switch call.Op {
	case "put":
		return true, heldBy(call.Value)
	case "delete":
		return true, held{}
	case "get":
		return state == heldBy(call.Value), state
	default: // cas
		applies := state == heldBy(call.Expected)
		if call.ReturnUs != nil && call.Ok != applies {
			return false, state
		}
		if applies {
			return true, heldBy(call.Value)
		}
		return true, state
	}
}

var model = porcupine.Model{Init: func() interface{} { return held{} }, Step: step}

// readHistory groups the calls by key. Reads without a response carry no information and are
// dropped.
func readHistory() map[string][]porcupine.Operation {
	history := map[string][]porcupine.Operation{}
	lines := bufio.NewScanner(os.Stdin)
	lines.Buffer(nil, 16<<20)
	for lines.Scan() {
		call := Call{line: lines.Text()}
		if err := json.Unmarshal(lines.Bytes(), &call); err != nil {
			log.Fatalf("%v in: %s", err, call.line)
		}
		returned := int64(math.MaxInt64)
		if call.ReturnUs != nil {
			returned = *call.ReturnUs
		}
		switch call.Op {
		case "get":
			if call.ReturnUs == nil {
				continue
			}
		case "put", "delete", "cas":
		default:
			continue
		}
		operation := porcupine.Operation{ClientId: call.Client, Input: call, Call: call.CallUs, Return: returned}
		history[call.Key] = append(history[call.Key], operation)
	}
	if err := lines.Err(); err != nil {
		log.Fatal(err)
	}
	return history
}

func main() {
	log.SetFlags(0)
	limit := flag.Duration("timeout", 30*time.Second, "time for the whole history")
	flag.Parse()
	deadline := time.Now().Add(*limit)
	verdict := "ok"
	var shortest []porcupine.Operation
	for _, calls := range readHistory() {
		// Avoid 0, which means no timeout.
		left := max(time.Until(deadline), time.Millisecond)
		switch porcupine.CheckOperationsTimeout(model, calls, left) {
		case porcupine.Illegal:
			if shortest == nil || len(calls) < len(shortest) {
				shortest = calls
			}
		case porcupine.Unknown:
			verdict = "unknown"
		}
	}
	if shortest == nil {
		fmt.Println(verdict)
		return
	}
	fmt.Println("illegal")
	for _, call := range shortest {
		fmt.Println(call.Input.(Call).line)
	}
}
