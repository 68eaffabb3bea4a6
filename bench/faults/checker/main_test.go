package main

import (
	"testing"

	"github.com/anishathalye/porcupine"
)

func TestAnIncrementCountsOnceOrIfUnknownAtMostOnce(t *testing.T) {
	one := int64(1)
	for read := int64(0); read <= 2; read++ {
		for _, result := range []*int64{&one, nil} {
			history := []operation{{Kind: "increment", Sent: 1, Answered: 2, Result: result}, {Kind: "read", Sent: 3, Answered: 4, Result: &read}}
			if legal := read == 1 || (read == 0 && result == nil); (check(history) == porcupine.Ok) != legal {
				t.Errorf("read %d, acknowledged: %t", read, result != nil)
			}
		}
	}
}
