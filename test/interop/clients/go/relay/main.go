// The relay of `npm run bench -- --steady --rtt MS`: it delays TCP connections in both directions.
//
// Its arguments are pairs of local ports, FROM:TO. It prints one line when it listens on all.
package main

import (
	"flag"
	"fmt"
	"log"
	"net"
	"runtime"
	"strings"
	"syscall"
	"time"
)

const (
	chunkBytes = 64 << 10
	// Chunks on their way in one direction of a connection. Then the sender has to wait.
	maxChunks = 1024
	// A goroutine that sleeps in a system call keeps its processor for up to 20 ms. Without a free
	// one, nobody reads from the other connections.
	processors = 64
)

var roundTrip = flag.Duration("rtt", 0, "time that it adds to a round trip")

type chunk struct {
	bytes []byte
	due   time.Time
}

func main() {
	flag.Parse()
	runtime.GOMAXPROCS(processors)
	for _, pair := range flag.Args() {
		from, to, _ := strings.Cut(pair, ":")
		listener, err := net.Listen("tcp", "127.0.0.1:"+from)
		if err != nil {
			log.Fatal(err)
		}
		go serve(listener, "127.0.0.1:"+to)
	}
	fmt.Println("listening")
	select {}
}

func serve(listener net.Listener, target string) {
	for {
		caller, err := listener.Accept()
		if err != nil {
			log.Fatal(err)
		}
		member, err := net.Dial("tcp", target)
		if err != nil { // it has not started yet
			caller.Close()
			continue
		}
		go carry(caller, member)
		go carry(member, caller)
	}
}

func carry(from, to net.Conn) {
	chunks := make(chan chunk, maxChunks)
	go deliver(chunks, to)
	defer close(chunks)
	buffer := make([]byte, chunkBytes)
	for {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		chunks <- chunk{append([]byte(nil), buffer[:n]...), time.Now().Add(*roundTrip / 2)}
	}
}

// deliver ignores errors: the other direction of the connection notices its end.
func deliver(chunks <-chan chunk, to net.Conn) {
	defer to.Close()
	for next := range chunks {
		// time.Sleep may take a millisecond longer.
		for wait := time.Until(next.due); wait > 0; wait = time.Until(next.due) {
			timeout := syscall.NsecToTimeval(int64(wait))
			syscall.Select(0, nil, nil, nil, &timeout)
		}
		to.Write(next.bytes)
	}
}
