// The go-redis side of clients_test.py, which describes the work and the arguments.
package main

import (
	"fmt"
	"io"
	"log"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"gopkg.in/redis.v5"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func expect(what string, got, wanted int64) {
	if got != wanted {
		log.Fatalf("%s: got %d, wanted %d", what, got, wanted)
	}
}

func transfer(writer *redis.Client, from, to string) {
	for {
		err := writer.Watch(func(tx *redis.Tx) error {
			balance := must(tx.Get(from).Int64())
			_, err := tx.Pipelined(func(p *redis.Pipeline) error {
				p.Set(from, balance-1, 0)
				p.Incr(to)
				return nil
			})
			return err
		}, from)
		if err != redis.TxFailedErr {
			must(0, err)
			return
		}
	}
}

func main() {
	options := redis.Options{Addr: "127.0.0.1:" + os.Args[1], ReadTimeout: 60 * time.Second}
	readerOptions := options
	writer, reader := redis.NewClient(&options), redis.NewClient(&readerOptions)
	var stop atomic.Bool
	var workers sync.WaitGroup
	for _, name := range os.Args[2:] {
		workers.Add(1)
		go func(name string) {
			defer workers.Done()
			n := int64(0)
			for !stop.Load() {
				n++
				expect("INCR", must(writer.Incr(name).Result()), n)
				expect("GET after INCR", must(reader.Get(name).Int64()), n)
				must(writer.TxPipelined(func(p *redis.Pipeline) error {
					p.Decr("bank")
					p.Incr(name + ":account")
					return nil
				}))
				transfer(writer, "bank", name+":account")
				expect("GET after transfers", must(reader.Get(name+":account").Int64()), 2*n)
				time.Sleep(20 * time.Millisecond)
			}
			fmt.Println(name, n)
		}(name)
	}
	must(io.ReadAll(os.Stdin))
	stop.Store(true)
	workers.Wait()
}
