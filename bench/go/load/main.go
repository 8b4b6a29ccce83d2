// A closed-loop load generator that uses etcd's Go client, to show what Go applications will see.
// Each caller has one request in flight, and callers are spread over connections. It implements the
// stdin and stdout protocol of bench/src/generator/load-process.ts.
package main

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"os"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

type task struct {
	Endpoints   []string
	Operation   string
	Callers     int
	Connections int
	ValueBytes  int
	KeyCount    uint64
	Watchers    int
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

// caller records its own measurements, so that callers share no locks or memory.
type caller struct {
	operation  operation
	tookMs     []float64
	failures   int
	operations int
}

type load struct {
	callers     []*caller
	isMeasuring int32
	isOver      int32
	measuredMs  float64
}

func main() {
	load, err := prepare(os.Args[1])
	if err != nil {
		fail(err)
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

func fail(err error) {
	fmt.Fprintln(os.Stderr, "load:", err)
	os.Exit(1)
}

func prepare(text string) (*load, error) {
	var task task
	if err := json.Unmarshal([]byte(text), &task); err != nil {
		return nil, err
	}
	if task.Token != "" {
		return nil, fmt.Errorf("the Go load generator does not support --users")
	}
	workload, isKnown := workloads[task.Operation]
	if !isKnown {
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
		config := clientv3.Config{Endpoints: []string{endpoint}, TLS: security, Logger: zap.NewNop()}
		if clients[i], err = clientv3.New(config); err != nil {
			return nil, err
		}
	}
	operationOf, err := workload(task, clients)
	if err != nil {
		return nil, err
	}
	load := &load{}
	for i := range task.Callers {
		load.callers = append(load.callers, &caller{operation: operationOf(i, clients[i%len(clients)])})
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
	var running sync.WaitGroup
	for _, each := range l.callers {
		running.Add(1)
		go func(c *caller) {
			defer running.Done()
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
	running.Wait()
}

func (l *load) call(c *caller) {
	began := time.Now()
	err := c.operation()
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
