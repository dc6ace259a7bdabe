// The go-redis side of cluster_test.py, which describes the arguments and the output.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	fixedKeys = 40
	pause     = 100 * time.Millisecond
	timeout   = time.Minute // for a busy machine
)

var (
	ctx                 = context.Background()
	ports, name, access = os.Args[1], os.Args[2], os.Args[3:]
	client, replicas    = connect(false), connect(true)
	take                = redis.NewScript("redis.call('INCR', KEYS[1]) return redis.call('GETDEL', KEYS[1])")
)

func connect(readOnly bool) *redis.ClusterClient {
	options := &redis.ClusterOptions{ReadOnly: readOnly, DialTimeout: timeout, ReadTimeout: timeout}
	for _, port := range strings.Split(ports, ",") {
		options.Addrs = append(options.Addrs, "127.0.0.1:"+port)
	}
	if len(access) > 0 {
		options.TLSConfig = &tls.Config{RootCAs: x509.NewCertPool()}
		options.TLSConfig.RootCAs.AppendCertsFromPEM(must(os.ReadFile(access[0])))
		options.Username, options.Password = "root", access[1]
	}
	return redis.NewClusterClient(options)
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func expect[T comparable](got, wanted T) bool {
	if got != wanted {
		panic(fmt.Sprintf("got %v, wanted %v", got, wanted))
	}
	return true
}

func commands(key string, _ int) bool {
	expect(must(client.Incr(ctx, key).Result()), 1)
	return expect(must(client.GetDel(ctx, key).Result()), "1")
}

func pipeline(prefix string, _ int) bool {
	batch := client.Pipeline()
	for n := 0; n < 4; n++ {
		key := fmt.Sprint(prefix, ":", n)
		batch.Incr(ctx, key)
		batch.Incr(ctx, key)
		batch.Del(ctx, key)
	}
	for n, reply := range must(batch.Exec(ctx)) {
		expect(reply.(*redis.IntCmd).Val(), []int64{1, 2, 1}[n%3])
	}
	return true
}

func transaction(key string, _ int) bool {
	from, to := "{"+key+"}:from", "{"+key+"}:to"
	transfer := func(tx *redis.Tx) error {
		balance, err := tx.Get(ctx, from).Int()
		if err != nil {
			return err
		}
		batch := tx.TxPipeline()
		batch.Set(ctx, from, balance-1, 0)
		batch.Incr(ctx, to)
		_, err = batch.Exec(ctx)
		return err
	}

	batch := client.TxPipeline()
	batch.IncrBy(ctx, from, 10)
	batch.Incr(ctx, to)
	must(batch.Exec(ctx))
	err := client.Watch(ctx, transfer, from)
	for err == redis.TxFailedErr {
		err = client.Watch(ctx, transfer, from)
	}
	check(err)
	expect(must(client.GetDel(ctx, from).Result()), "9")
	return expect(must(client.GetDel(ctx, to).Result()), "2")
}

func script(key string, _ int) bool {
	return expect(must(take.Run(ctx, client, []string{key}).Text()), "1")
}

func pop(string, int) bool {
	return expect(must(client.BLPop(ctx, 0, name+":queue").Result())[1], "work")
}

// As in Redis, a scan can miss or repeat keys that move.
func scan(string, int) bool {
	var found atomic.Int64
	check(client.ForEachMaster(ctx, func(ctx context.Context, primary *redis.Client) error {
		keys := primary.Scan(ctx, 0, "fixed:*", 1000).Iterator()
		for keys.Next(ctx) {
			found.Add(1)
		}
		return keys.Err()
	}))
	return found.Load() == fixedKeys
}

func replica(_ string, round int) bool {
	return expect(must(replicas.Get(ctx, fmt.Sprint("fixed:", round%fixedKeys)).Int()), round%fixedKeys)
}

func publish(string, int) bool {
	return must(client.Publish(ctx, name+":news", "hello").Result()) >= 0
}

func spublish(string, int) bool {
	return must(client.SPublish(ctx, name+":local", "hello").Result()) >= 0
}

func subscribe(string, int) bool {
	for message := range client.Subscribe(ctx, name+":news").Channel() {
		expect(message.Payload, "hello")
		fmt.Println("subscribe ok")
	}
	panic("the subscription has ended")
}

// A move ends the subscription, and the next round subscribes again. The library does not follow a MOVED in reply to SSUBSCRIBE.
func ssubscribe(string, int) bool {
	subscriber := client.SSubscribe(ctx, name+":local")
	defer subscriber.Close()
	for {
		event, err := subscriber.Receive(ctx)
		if redis.HasErrorPrefix(err, "MOVED ") {
			return false
		}
		switch event := must(event, err).(type) {
		case *redis.Message:
			expect(event.Payload, "hello")
			fmt.Println("ssubscribe ok")
		case *redis.Subscription:
			if event.Kind == "sunsubscribe" {
				return false
			}
		}
	}
}

// A job gets a new key and the round's number. A round that returns false counts neither way.
func repeat(job string, work func(key string, round int) bool) {
	once := func(round int) {
		defer func() {
			if failure := recover(); failure != nil {
				fmt.Println(job, "error", strings.Join(strings.Fields(fmt.Sprint(failure)), " "))
			}
		}()
		if work(fmt.Sprint(name, ":", job, ":", round), round) {
			fmt.Println(job, "ok")
		}
	}
	for round := 0; ; round++ {
		once(round)
		time.Sleep(pause)
	}
}

func main() {
	for job, work := range map[string]func(string, int) bool{
		"commands": commands, "pipeline": pipeline, "transaction": transaction, "script": script, "pop": pop, "scan": scan, "replica": replica,
		"publish": publish, "subscribe": subscribe, "spublish": spublish, "ssubscribe": ssubscribe,
	} {
		go repeat(job, work)
	}
	select {}
}
