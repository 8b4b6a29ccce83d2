package embed

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Etcd is a cluster with one process per member.
type Etcd struct {
	Server *Server

	members []*member
	closing chan struct{}
	close   sync.Once
	failed  chan error
}

// Server implements the methods that tests call on an embedded server.
type Server struct {
	etcd  *Etcd
	ready chan struct{}
}

// Cluster holds the members' addresses.
type Cluster struct {
	clientURLs []string
}

// StartEtcd starts a new cluster of QUORATE_MEMBERS members (default 1). QUORATE_SERVER names the
// program: kvd, or any server that accepts etcd's flags. The first member uses the configured URLs,
// and the others get free ports.
func StartEtcd(config *Config) (*Etcd, error) {
	count := 1
	if text := os.Getenv("QUORATE_MEMBERS"); text != "" {
		var err error
		if count, err = strconv.Atoi(text); err != nil {
			return nil, fmt.Errorf("QUORATE_MEMBERS: %w", err)
		}
	}
	members, err := plan(config, count)
	if err != nil {
		return nil, err
	}
	e := &Etcd{members: members, closing: make(chan struct{}), failed: make(chan error, count)}
	e.Server = &Server{etcd: e, ready: make(chan struct{})}
	cluster := initialCluster(members)
	for _, m := range members {
		if err := m.start(config, cluster); err != nil {
			e.Close()
			return nil, err
		}
		go e.watch(m)
	}
	health, err := healthClient(config)
	if err != nil {
		e.Close()
		return nil, err
	}
	go e.awaitHealth(health)
	return e, nil
}

// plan assigns each member a name, a directory and addresses.
func plan(config *Config, count int) ([]*member, error) {
	members := []*member{{
		name:      config.Name,
		directory: config.Dir,
		clientURL: config.ListenClientUrls[0],
		peerURL:   config.ListenPeerUrls[0],
	}}
	ports, err := freePorts(2 * (count - 1))
	if err != nil {
		return nil, err
	}
	for i := 1; i < count; i++ {
		name := fmt.Sprintf("%s-%d", config.Name, i+1)
		members = append(members, &member{
			name:      name,
			directory: config.Dir + "/" + name,
			clientURL: url.URL{Scheme: config.ListenClientUrls[0].Scheme, Host: ports[2*i-2]},
			peerURL:   url.URL{Scheme: "http", Host: ports[2*i-1]},
		})
	}
	return members, nil
}

// freePorts picks ports below the kernel's ephemeral range, where an outgoing connection could take
// a port before the member listens on it.
func freePorts(count int) ([]string, error) {
	const first, end = 20_000, 32_000
	var ports []string
	for range 100 * count {
		listener, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", first+rand.IntN(end-first)))
		if err != nil {
			continue
		}
		// Keep each listener open until all ports are found, so that none is picked twice.
		defer listener.Close()
		ports = append(ports, listener.Addr().String())
		if len(ports) == count {
			return ports, nil
		}
	}
	if count == 0 {
		return nil, nil
	}
	return nil, fmt.Errorf("only %d of %d ports are free", len(ports), count)
}

func initialCluster(members []*member) string {
	var all []string
	for _, m := range members {
		all = append(all, m.name+"="+m.peerURL.String())
	}
	return strings.Join(all, ",")
}

// watch reports a member that exits before the cluster is closed.
func (e *Etcd) watch(m *member) {
	err := m.command.Wait()
	select {
	case <-e.closing:
	default:
		e.failed <- fmt.Errorf("member %s ended: %v", m.name, err)
	}
	// This must come last: Close waits for it before closing the error channel.
	close(m.ended)
}

func healthClient(config *Config) (*http.Client, error) {
	tls, err := config.ClientTLSInfo.ClientConfig()
	if err != nil {
		return nil, err
	}
	return &http.Client{Transport: &http.Transport{TLSClientConfig: tls, DisableKeepAlives: true}}, nil
}

// awaitHealth signals readiness once every member is serving and has a leader.
func (e *Etcd) awaitHealth(client *http.Client) {
	for _, m := range e.members {
		for !isHealthy(client, m.clientURL) {
			select {
			case <-e.closing:
				return
			case <-time.After(20 * time.Millisecond):
			}
		}
	}
	close(e.Server.ready)
}

func isHealthy(client *http.Client, member url.URL) bool {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, member.JoinPath("health").String(), nil)
	if err != nil {
		return false
	}
	response, err := client.Do(request)
	if err != nil {
		return false
	}
	response.Body.Close()
	return response.StatusCode == http.StatusOK
}

// Close stops all members.
func (e *Etcd) Close() {
	e.close.Do(func() {
		close(e.closing)
		for _, m := range e.members {
			m.stop()
		}
		close(e.failed)
	})
}

// Err returns a channel that reports unexpected member exits. Close closes the channel.
func (e *Etcd) Err() <-chan error { return e.failed }

// ReadyNotify returns a channel that is closed when the cluster is ready.
func (s *Server) ReadyNotify() <-chan struct{} { return s.ready }

// Stop stops all members.
func (s *Server) Stop() { s.etcd.Close() }

// Cluster returns the cluster's membership.
func (s *Server) Cluster() *Cluster {
	c := &Cluster{}
	for _, m := range s.etcd.members {
		c.clientURLs = append(c.clientURLs, m.clientURL.String())
	}
	return c
}

// ClientURLs returns the client URLs of all members.
func (c *Cluster) ClientURLs() []string { return c.clientURLs }
