// Drives NATS with its own Go client. Each command is one line of input, and each result is one line of JSON.
package main

import (
	"bufio"
	"log"
	"os"

	"github.com/nats-io/nats.go"
)

func main() {
	connection, err := nats.Connect(os.Args[2], nats.NoReconnect())
	check(err)
	input := bufio.NewReader(os.Stdin)
	switch os.Args[1] {
	case "echo":
		serveEcho(connection, input)
	case "calls":
		runCalls(connection, input)
	case "stream":
		runStream(connection, input)
	default:
		log.Fatalf("unknown role %s", os.Args[1])
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
