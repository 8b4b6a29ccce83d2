// Package vault runs Vault's storage checks against its etcd backend. Vault's own test for that
// backend requires a container.
package vault

import (
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/vault/physical/etcd"
	"github.com/hashicorp/vault/sdk/physical"
)

func TestStorage(t *testing.T) {
	backend := open(t)
	physical.ExerciseBackend(t, backend)
	physical.ExerciseBackend_ListPrefix(t, backend)
}

func TestLocks(t *testing.T) {
	physical.ExerciseHABackend(t, open(t).(physical.HABackend), open(t).(physical.HABackend))
}

// open returns the storage backend for one of several Vault instances.
func open(t *testing.T) physical.Backend {
	backend, err := etcd.NewEtcdBackend(map[string]string{"ha_enabled": "true"}, hclog.Default())
	if err != nil {
		t.Fatal(err)
	}
	return backend
}
