// Package embed replaces etcd's embed package, so that Go tests that start an embedded etcd start
// external server processes, such as kvd, instead. It covers the API that the Kubernetes tests use.
package embed

import (
	"net/url"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.uber.org/zap"
)

// Config has the fields of etcd's Config that tests set.
type Config struct {
	Name string
	Dir  string

	ListenPeerUrls, AdvertisePeerUrls     []url.URL
	ListenClientUrls, AdvertiseClientUrls []url.URL
	ClientTLSInfo                         transport.TLSInfo

	// A value of 0 selects the server's default.
	QuotaBackendBytes           int64
	WatchProgressNotifyInterval time.Duration

	// InitialCluster is ignored, because this package starts all members of a new cluster.
	InitialCluster string
	// UnsafeNoFsync is ignored: members always sync acknowledged writes.
	UnsafeNoFsync bool
	// ZapLoggerBuilder is ignored: members log to standard error.
	ZapLoggerBuilder func(*Config) error
}

// NewConfig returns a configuration with etcd's default member name.
func NewConfig() *Config {
	return &Config{Name: "default"}
}

// InitialClusterFromName returns the value for InitialCluster.
func (c *Config) InitialClusterFromName(name string) string {
	return name + "=" + c.AdvertisePeerUrls[0].String()
}

// NewZapLoggerBuilder returns the value for ZapLoggerBuilder.
func NewZapLoggerBuilder(*zap.Logger) func(*Config) error {
	return func(*Config) error { return nil }
}
