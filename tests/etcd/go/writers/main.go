// One writer for each address, for tests/bench/failover.py, which describes the output.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

func write(address string) {
	var dials atomic.Int32
	dial := func(ctx context.Context, to string) (net.Conn, error) {
		if dials.Add(1) > 1 {
			fmt.Println(address, "lost")
		}
		return (&net.Dialer{}).DialContext(ctx, "tcp", to)
	}
	client, err := clientv3.New(clientv3.Config{
		Endpoints:   []string{address},
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(dial)},
		Logger:      zap.NewNop(),
	})
	if err != nil {
		log.Fatal(err)
	}
	for {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second) // as in etcdctl
		if _, err := client.Put(ctx, address, "x"); err != nil {
			fmt.Println(address, "failed")
		} else {
			fmt.Println(address, "written")
		}
		cancel()
		time.Sleep(10 * time.Millisecond)
	}
}

func main() {
	for _, address := range os.Args[1:] {
		go write(address)
	}
	io.Copy(io.Discard, os.Stdin)
}
