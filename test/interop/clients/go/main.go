// Command client uses a cluster through clientv3, the client of etcd for Go. See test/README.md.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

const timeout = 2 * time.Minute

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	endpoints := strings.Split(os.Getenv("ENDPOINTS"), ",")
	client := connect(endpoints, "", "")
	defer client.Close()

	putRangeAndTransaction(ctx, client)
	lockAndElection(ctx, client)
	users(ctx, client, endpoints)
	watchAndLease(ctx, client)
}

func connect(endpoints []string, user, password string) *clientv3.Client {
	client, err := clientv3.New(clientv3.Config{
		Endpoints:   endpoints,
		DialTimeout: timeout,
		Username:    user,
		Password:    password,
	})
	check(err)
	return client
}

func putRangeAndTransaction(ctx context.Context, client *clientv3.Client) {
	for _, name := range []string{"pear", "apple"} {
		_, err := client.Put(ctx, "fruit/"+name, "green")
		check(err)
	}
	fruit, err := client.Get(ctx, "fruit/", clientv3.WithPrefix())
	check(err)
	expect(fruit.Count == 2 && string(fruit.Kvs[0].Key) == "fruit/apple", "range: %v", fruit)

	repaint := client.Txn(ctx).
		If(clientv3.Compare(clientv3.Value("fruit/apple"), "=", "green")).
		Then(clientv3.OpPut("fruit/apple", "red")).
		Else(clientv3.OpGet("fruit/apple"))
	result, err := repaint.Commit()
	check(err)
	expect(result.Succeeded, "transaction: %v", result)
}

func lockAndElection(ctx context.Context, client *clientv3.Client) {
	first, err := concurrency.NewSession(client)
	check(err)
	defer first.Close()
	second, err := concurrency.NewSession(client)
	check(err)
	defer second.Close()

	held := concurrency.NewMutex(first, "lock")
	check(held.Lock(ctx))
	err = concurrency.NewMutex(second, "lock").TryLock(ctx)
	expect(errors.Is(err, concurrency.ErrLocked), "a second session locked too: %v", err)
	check(held.Unlock(ctx))

	election := concurrency.NewElection(first, "election")
	check(election.Campaign(ctx, "first"))
	leader, err := concurrency.NewElection(second, "election").Leader(ctx)
	check(err)
	expect(string(leader.Kvs[0].Value) == "first", "leader: %v", leader)
	check(election.Resign(ctx))
}

func users(ctx context.Context, client *clientv3.Client, endpoints []string) {
	for _, name := range []string{"root", "app"} {
		_, err := client.UserAdd(ctx, name, "secret")
		check(err)
		_, err = client.RoleAdd(ctx, name)
		check(err)
		_, err = client.UserGrantRole(ctx, name, name)
		check(err)
	}
	end := clientv3.GetPrefixRangeEnd("app/")
	_, err := client.RoleGrantPermission(ctx, "app", "app/", end, clientv3.PermissionType(clientv3.PermReadWrite))
	check(err)
	_, err = client.AuthEnable(ctx)
	check(err)

	app := connect(endpoints, "app", "secret")
	defer app.Close()
	_, err = app.Put(ctx, "app/config", "1")
	check(err)
	_, err = app.Put(ctx, "other", "1")
	expect(errors.Is(err, rpctypes.ErrPermissionDenied), "put without permission: %v", err)

	root := connect(endpoints, "root", "secret")
	defer root.Close()
	_, err = root.AuthDisable(ctx)
	check(err)
	for _, endpoint := range endpoints {
		waitUntilOpen(ctx, endpoint)
	}
}

// waitUntilOpen is necessary because a member asks for a user until it has applied AuthDisable.
func waitUntilOpen(ctx context.Context, endpoint string) {
	client := connect([]string{endpoint}, "", "")
	defer client.Close()
	for {
		_, err := client.Get(ctx, "open")
		if !errors.Is(err, rpctypes.ErrUserEmpty) {
			check(err)
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// watchAndLease needs all events in order, and a lease that stays alive, although each member is killed once.
func watchAndLease(ctx context.Context, client *clientv3.Client) {
	lease, err := client.Grant(ctx, 10)
	check(err)
	_, err = client.Put(ctx, "leased", "", clientv3.WithLease(lease.ID))
	check(err)
	renewals, err := client.KeepAlive(ctx, lease.ID)
	check(err)
	go func() {
		for range renewals {
		}
	}()

	events := client.Watch(ctx, "events/", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	<-events
	fmt.Println("watching")
	for next := 1; next <= 9; {
		response := <-events
		check(response.Err())
		for _, event := range response.Events {
			expect(string(event.Kv.Key) == fmt.Sprintf("events/%d", next), "event %d: %v", next, event)
			next++
		}
	}
	leased, err := client.Get(ctx, "leased")
	check(err)
	expect(leased.Count == 1, "the lease has expired")
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func expect(isTrue bool, format string, values ...any) {
	if !isTrue {
		log.Panicf(format, values...)
	}
}
