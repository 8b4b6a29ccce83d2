// Package ext replaces an unpublished module in Traefik's repository. It defines configuration
// extensions, which are empty upstream too.
package ext

type (
	// HTTP extends the HTTP configuration.
	HTTP struct{}
	// Router extends routers.
	Router struct{}
)
