// Command traefik prints each configuration from Traefik's etcd provider as a line of JSON.
//
//	traefik host:port
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"

	"github.com/traefik/traefik/v3/pkg/config/dynamic"
	"github.com/traefik/traefik/v3/pkg/provider/kv/etcd"
	"github.com/traefik/traefik/v3/pkg/safe"
)

func main() {
	provider := &etcd.Provider{}
	provider.SetDefaults()
	provider.Endpoints = os.Args[1:]
	if err := provider.Init(); err != nil {
		log.Fatal(err)
	}
	configurations := make(chan dynamic.Message)
	go func() {
		if err := provider.Provide(configurations, safe.NewPool(context.Background())); err != nil {
			log.Fatal(err)
		}
	}()
	for message := range configurations {
		if err := json.NewEncoder(os.Stdout).Encode(message.Configuration); err != nil {
			log.Fatal(err)
		}
	}
}
