// One writer for each address, for tests/bench/failover.py, which describes the output.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	"github.com/hashicorp/consul/api"
)

func write(address string) {
	var dials atomic.Int32
	dial := func(ctx context.Context, network, to string) (net.Conn, error) {
		if dials.Add(1) > 1 {
			fmt.Println(address, "lost")
		}
		return (&net.Dialer{}).DialContext(ctx, network, to)
	}
	client, err := api.NewClient(&api.Config{Address: address, Transport: &http.Transport{DialContext: dial}})
	if err != nil {
		log.Fatal(err)
	}
	for {
		if _, err := client.KV().Put(&api.KVPair{Key: address, Value: []byte("x")}, nil); err != nil {
			fmt.Println(address, "failed")
		} else {
			fmt.Println(address, "written")
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func main() {
	for _, address := range os.Args[1:] {
		go write(address)
	}
	io.Copy(io.Discard, os.Stdin)
}
