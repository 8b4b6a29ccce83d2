// A closed-loop load generator that uses etcd's Go client, to show what Go applications will see.
// Each caller has one request in flight, and callers are spread over connections. It implements the
// stdin and stdout protocol of bench/src/load/load-process.ts.
package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"os"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/clientv3"
)

type task struct {
	Endpoints   []string
	Operation   string
	Callers     int
	Connections int
	ValueBytes  int
	KeyCount    uint64
	Token       string
	Certificate *struct{ CertFile, KeyFile string }
}

type turn struct{ RunInMs, MeasuredMs float64 }

type result struct {
	PerSecond  float64 `json:"perSecond"`
	Count      int     `json:"count"`
	Failures   int     `json:"failures"`
	MeanMs     float64 `json:"meanMs"`
	P50Ms      float64 `json:"p50Ms"`
	P99Ms      float64 `json:"p99Ms"`
	MaxMs      float64 `json:"maxMs"`
	Operations int     `json:"operations"`
}

// One in this many txn-mixed transactions is a write.
const mixedWrites = 5

// caller records its own measurements, so that callers share no locks or memory.
type caller struct {
	client     *clientv3.Client
	tookMs     []float64
	failures   int
	operations int
}

type load struct {
	task        task
	value       string
	callers     []*caller
	next        uint64
	isMeasuring int32
	isOver      int32
	measuredMs  float64
}

func main() {
	load, err := prepare(os.Args[1])
	if err != nil {
		fmt.Fprintln(os.Stderr, "load:", err)
		os.Exit(1)
	}
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		var turn turn
		if err := json.Unmarshal(lines.Bytes(), &turn); err != nil {
			panic(err)
		}
		load.run(turn)
		encoded, _ := json.Marshal(load.result())
		fmt.Println(string(encoded))
	}
}

func prepare(text string) (*load, error) {
	var task task
	if err := json.Unmarshal([]byte(text), &task); err != nil {
		return nil, err
	}
	if task.Token != "" {
		return nil, fmt.Errorf("the Go load generator does not support --users")
	}
	switch task.Operation {
	case "put", "range", "serializable-range", "txn-write", "txn-mixed":
	default:
		return nil, fmt.Errorf("the Go load generator does not support operation %q", task.Operation)
	}
	security, err := securityOf(task)
	if err != nil {
		return nil, err
	}
	clients := make([]*clientv3.Client, task.Connections)
	for i := range clients {
		endpoint := task.Endpoints[i%len(task.Endpoints)]
		if security != nil {
			endpoint = "https://" + endpoint
		}
		config := clientv3.Config{Endpoints: []string{endpoint}, TLS: security, DialTimeout: 10 * time.Second}
		if clients[i], err = clientv3.New(config); err != nil {
			return nil, err
		}
	}
	load := &load{task: task, value: strings.Repeat("v", task.ValueBytes)}
	for i := 0; i < task.Callers; i++ {
		load.callers = append(load.callers, &caller{client: clients[i%len(clients)]})
	}
	return load, nil
}

func securityOf(task task) (*tls.Config, error) {
	if task.Certificate == nil {
		return nil, nil
	}
	pair, err := tls.LoadX509KeyPair(task.Certificate.CertFile, task.Certificate.KeyFile)
	if err != nil {
		return nil, err
	}
	text, err := os.ReadFile(task.Certificate.CertFile)
	if err != nil {
		return nil, err
	}
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(text)
	return &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: trusted}, nil
}

// run returns once all requests have completed.
func (l *load) run(turn turn) {
	atomic.StoreInt32(&l.isOver, 0)
	var underWay sync.WaitGroup
	for _, each := range l.callers {
		underWay.Add(1)
		go func(c *caller) {
			defer underWay.Done()
			for atomic.LoadInt32(&l.isOver) == 0 {
				l.call(c)
			}
		}(each)
	}
	time.Sleep(milliseconds(turn.RunInMs))
	if turn.MeasuredMs > 0 {
		began := time.Now()
		atomic.StoreInt32(&l.isMeasuring, 1)
		time.Sleep(milliseconds(turn.MeasuredMs))
		atomic.StoreInt32(&l.isMeasuring, 0)
		l.measuredMs += time.Since(began).Seconds() * 1000
	}
	atomic.StoreInt32(&l.isOver, 1)
	underWay.Wait()
}

func (l *load) call(c *caller) {
	number := atomic.AddUint64(&l.next, 1) % l.task.KeyCount
	began := time.Now()
	err := l.ask(c.client, number)
	tookMs := time.Since(began).Seconds() * 1000
	c.operations++
	if atomic.LoadInt32(&l.isMeasuring) == 0 {
		return
	}
	if err != nil {
		c.failures++
	} else {
		c.tookMs = append(c.tookMs, tookMs)
	}
}

// ask sends the same requests as bench/src/load/requests.ts.
func (l *load) ask(client *clientv3.Client, number uint64) error {
	var bytes [8]byte
	binary.BigEndian.PutUint64(bytes[:], number)
	key := string(bytes[:])
	ctx := context.Background()
	var err error
	switch l.task.Operation {
	case "put":
		_, err = client.Put(ctx, key, l.value)
	case "range":
		_, err = client.Get(ctx, key)
	case "serializable-range":
		_, err = client.Get(ctx, key, clientv3.WithSerializable())
	default:
		then := []clientv3.Op{clientv3.OpGet(key)}
		if l.task.Operation == "txn-write" || number%mixedWrites == 0 {
			then = []clientv3.Op{clientv3.OpPut(key, l.value), clientv3.OpGet(key)}
		}
		_, err = client.Txn(ctx).If(clientv3.Compare(clientv3.Version(key), ">", -1)).Then(then...).Commit()
	}
	return err
}

// result summarizes the measured parts of all turns so far.
func (l *load) result() result {
	var found result
	var all []float64
	sumMs := 0.0
	for _, each := range l.callers {
		all = append(all, each.tookMs...)
		found.Failures += each.failures
		found.Operations += each.operations
	}
	found.Count = len(all)
	if len(all) == 0 {
		return found
	}
	sort.Float64s(all)
	for _, tookMs := range all {
		sumMs += tookMs
	}
	found.PerSecond = float64(len(all)) * 1000 / l.measuredMs
	found.MeanMs = sumMs / float64(len(all))
	found.P50Ms = all[(len(all)-1)/2]
	found.P99Ms = all[(len(all)-1)*99/100]
	found.MaxMs = all[len(all)-1]
	return found
}

func milliseconds(count float64) time.Duration {
	return time.Duration(count * float64(time.Millisecond))
}
