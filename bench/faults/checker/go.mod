module stele/bench/checker

go 1.22

require github.com/anishathalye/porcupine v1.0.2
