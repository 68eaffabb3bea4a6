// Command emulator serves Google's Bigtable emulator on a free loopback port. It prints the address and runs until stdin closes.
package main

import (
	"fmt"
	"io"
	"log"
	"os"

	"cloud.google.com/go/bigtable/bttest"
)

func main() {
	server, err := bttest.NewServer("127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	defer server.Close()
	fmt.Println(server.Addr)
	if _, err := io.Copy(io.Discard, os.Stdin); err != nil {
		log.Print(err)
	}
}
