package embed

import (
	"net/url"
	"os"
	"os/exec"
	"strconv"
)

// member is one server process.
type member struct {
	name      string
	directory string
	clientURL url.URL
	peerURL   url.URL
	command   *exec.Cmd
	// ended is closed when the process has exited.
	ended chan struct{}
}

func (m *member) start(config *Config, cluster string) error {
	client, peer := m.clientURL.String(), m.peerURL.String()
	flags := []string{
		"--name", m.name, "--data-dir", m.directory,
		"--listen-client-urls", client, "--advertise-client-urls", client,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
		"--initial-cluster", cluster, "--log-level", "error",
	}
	if config.QuotaBackendBytes != 0 {
		flags = append(flags, "--quota-backend-bytes", strconv.FormatInt(config.QuotaBackendBytes, 10))
	}
	if config.WatchProgressNotifyInterval != 0 {
		flags = append(flags, "--watch-progress-notify-interval", config.WatchProgressNotifyInterval.String())
	}
	if tls := config.ClientTLSInfo; !tls.Empty() {
		flags = append(flags, "--cert-file", tls.CertFile, "--key-file", tls.KeyFile)
		if tls.TrustedCAFile != "" {
			flags = append(flags, "--trusted-ca-file", tls.TrustedCAFile)
		}
	}
	m.command = exec.Command(os.Getenv("QUORATE_SERVER"), flags...)
	m.command.Stderr = os.Stderr
	m.ended = make(chan struct{})
	return m.command.Start()
}

// stop kills the process immediately, since its data is discarded after the test.
func (m *member) stop() {
	if m.command == nil || m.command.Process == nil {
		return
	}
	m.command.Process.Kill()
	<-m.ended
}
