// The workloads of the load generator.

package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// An operation is the unit of work that a caller repeats and that is timed.
type operation func() error

// A factory creates the operation of one caller.
type factory func(caller int, client *clientv3.Client) operation

// Each workload prepares the state that its callers share.
var workloads = map[string]func(task, []*clientv3.Client) (factory, error){
	"put":                plainRequests,
	"range":              plainRequests,
	"serializable-range": plainRequests,
	"txn-write":          plainRequests,
	"txn-mixed":          plainRequests,
	"watch":              watchedPuts,
	"stm-lock":           lockedTransactions,
	"compare-and-put":    compareAndPut,
	"get-and-swap":       getAndSwap,
	"pages":              pages,
}

const (
	// One in this many txn-mixed transactions is a write.
	mixedWrites = 5
	// The number of keys of compare-and-put, and how many of them one transaction creates.
	objectCount = 100_000
	createBatch = 100
	// The pages workload lists this many pages of this many keys.
	pageCount = 10
	pageSize  = 500
	// Each compaction discards the history from before the previous one.
	compactionInterval = time.Second
)

var ctx = context.Background()

// plainRequests sends the same requests as bench/src/generator/requests.ts.
func plainRequests(task task, _ []*clientv3.Client) (factory, error) {
	value := strings.Repeat("v", task.ValueBytes)
	var next atomic.Uint64
	return func(_ int, client *clientv3.Client) operation {
		return func() (err error) {
			number := next.Add(1) % task.KeyCount
			key := string(binary.BigEndian.AppendUint64(nil, number))
			switch task.Operation {
			case "put":
				_, err = client.Put(ctx, key, value)
			case "range":
				_, err = client.Get(ctx, key)
			case "serializable-range":
				_, err = client.Get(ctx, key, clientv3.WithSerializable())
			default:
				then := []clientv3.Op{clientv3.OpGet(key)}
				if task.Operation == "txn-write" || number%mixedWrites == 0 {
					then = []clientv3.Op{clientv3.OpPut(key, value), clientv3.OpGet(key)}
				}
				_, err = client.Txn(ctx).If(clientv3.Compare(clientv3.Version(key), ">", -1)).Then(then...).Commit()
			}
			return err
		}
	}, nil
}

// watchedPuts puts a key and waits until every watcher has received the event. Only one put is in
// flight, so the number of callers is how far a sequential writer may run ahead of the watchers.
func watchedPuts(task task, clients []*clientv3.Client) (factory, error) {
	const prefix = "watched/"
	if task.Watchers < 1 {
		return nil, fmt.Errorf("operation %q needs at least one watcher", task.Operation)
	}
	value := strings.Repeat("v", task.ValueBytes)
	deliveries := make([]sync.WaitGroup, task.Callers)
	for i := range task.Watchers {
		watch(clients[i%len(clients)], prefix, func(event *clientv3.Event) {
			caller, _ := strconv.Atoi(string(event.Kv.Key[len(prefix):]))
			deliveries[caller].Done()
		})
	}
	var writer sync.Mutex
	return func(caller int, client *clientv3.Client) operation {
		return func() error {
			deliveries[caller].Add(task.Watchers)
			writer.Lock()
			_, err := client.Put(ctx, prefix+strconv.Itoa(caller), value)
			writer.Unlock()
			if err != nil {
				// It is unknown whether events will follow.
				fail(err)
			}
			deliveries[caller].Wait()
			return nil
		}
	}, nil
}

// lockedTransactions reads and writes one key in a software transaction, under a client-side lock
// for which all callers contend.
func lockedTransactions(task task, _ []*clientv3.Client) (factory, error) {
	value := strings.Repeat("v", task.ValueBytes)
	update := func(stm concurrency.STM) error {
		stm.Get("stm/key")
		stm.Put("stm/key", value)
		return nil
	}
	return func(_ int, client *clientv3.Client) operation {
		session, err := concurrency.NewSession(client)
		if err != nil {
			fail(err)
		}
		mutex := concurrency.NewMutex(session, "stm/lock")
		return func() error {
			if err := mutex.Lock(ctx); err != nil {
				return err
			}
			_, err := concurrency.NewSTM(client, update, concurrency.WithIsolation(concurrency.RepeatableReads))
			if unlockErr := mutex.Unlock(ctx); err == nil {
				err = unlockErr
			}
			return err
		}
	}, nil
}

// compareAndPut updates objects as the Kubernetes API server does, with a transaction that compares
// their revision. One watcher receives every change, and the history is compacted periodically.
func compareAndPut(task task, clients []*clientv3.Client) (factory, error) {
	const prefix = "/registry/leases/kube-node-lease/"
	value := strings.Repeat("v", task.ValueBytes)
	keyOf := func(object int) string { return fmt.Sprintf("%snode-%06d", prefix, object) }
	revisions, err := create(clients[0], objectCount, keyOf, value)
	if err != nil {
		return nil, err
	}
	var watched atomic.Int64
	watch(clients[0], prefix, func(event *clientv3.Event) { watched.Store(event.Kv.ModRevision) }, clientv3.WithPrevKV())
	go compactPeriodically(clients[0], &watched)
	return func(caller int, client *clientv3.Client) operation {
		// Callers own disjoint objects, so every comparison must succeed.
		object := caller
		return func() error {
			if object += task.Callers; object >= objectCount {
				object = caller
			}
			key := keyOf(object)
			isUnchanged := clientv3.Compare(clientv3.ModRevision(key), "=", revisions[object])
			response, err := client.Txn(ctx).If(isUnchanged).Then(clientv3.OpPut(key, value)).Else(clientv3.OpGet(key)).Commit()
			if err != nil {
				return err
			}
			if !response.Succeeded {
				return fmt.Errorf("the revision of %s changed unexpectedly", key)
			}
			revisions[object] = response.Header.Revision
			return nil
		}
	}, nil
}

// getAndSwap reads the caller's own key, and overwrites it with a compare-and-swap.
func getAndSwap(task task, clients []*clientv3.Client) (factory, error) {
	value := strings.Repeat("v", task.ValueBytes)
	keyOf := func(caller int) string { return "swapped/" + strconv.Itoa(caller) }
	_, err := create(clients[0], task.Callers, keyOf, value)
	return func(caller int, client *clientv3.Client) operation {
		key := keyOf(caller)
		return func() error {
			current, err := client.Get(ctx, key)
			if err != nil {
				return err
			}
			isUnchanged := clientv3.Compare(clientv3.ModRevision(key), "=", current.Kvs[0].ModRevision)
			response, err := client.Txn(ctx).If(isUnchanged).Then(clientv3.OpPut(key, value)).Commit()
			if err == nil && !response.Succeeded {
				return fmt.Errorf("the revision of %s changed unexpectedly", key)
			}
			return err
		}
	}, err
}

// pages reads the next page of a prefix, and starts over after the last one.
func pages(task task, clients []*clientv3.Client) (factory, error) {
	keyOf := func(object int) string { return fmt.Sprintf("listed/%06d", object) }
	end := clientv3.GetPrefixRangeEnd("listed/")
	_, err := create(clients[0], pageCount*pageSize, keyOf, strings.Repeat("v", task.ValueBytes))
	return func(caller int, client *clientv3.Client) operation {
		page := caller
		return func() error {
			page = (page + 1) % pageCount
			response, err := client.Get(ctx, keyOf(page*pageSize), clientv3.WithRange(end), clientv3.WithLimit(pageSize))
			if err == nil && len(response.Kvs) != pageSize {
				return fmt.Errorf("page %d has %d keys", page, len(response.Kvs))
			}
			return err
		}
	}, err
}

// create writes count keys in batches, and returns their revisions.
func create(client *clientv3.Client, count int, keyOf func(int) string, value string) ([]int64, error) {
	revisions := make([]int64, count)
	for first := 0; first < count; first += createBatch {
		var puts []clientv3.Op
		for object := first; object < min(first+createBatch, count); object++ {
			puts = append(puts, clientv3.OpPut(keyOf(object), value))
		}
		response, err := client.Txn(ctx).Then(puts...).Commit()
		if err != nil {
			return nil, err
		}
		for i := range puts {
			revisions[first+i] = response.Header.Revision
		}
	}
	return revisions, nil
}

// compactPeriodically compacts up to the revision that the watcher had reached one interval ago.
func compactPeriodically(client *clientv3.Client, watched *atomic.Int64) {
	var compacted int64
	for {
		revision := watched.Load()
		time.Sleep(compactionInterval)
		if revision == compacted {
			continue
		}
		if _, err := client.Compact(ctx, revision); err != nil {
			fail(err)
		}
		compacted = revision
	}
}

// watch returns once the watch exists, and then passes its events to handle in the background.
func watch(client *clientv3.Client, prefix string, handle func(*clientv3.Event), options ...clientv3.OpOption) {
	responses := client.Watch(ctx, prefix, append(options, clientv3.WithPrefix(), clientv3.WithCreatedNotify())...)
	<-responses
	go func() {
		for response := range responses {
			for _, event := range response.Events {
				handle(event)
			}
		}
		fail(fmt.Errorf("the watch on %s was canceled", prefix))
	}()
}
