# A member's config file: kvd --config-file deploy/etcd.conf.yml
# The keys are etcd's, so its files work too. With a config file, flags and environment variables are ignored.
name: m1
data-dir: /var/lib/kvd

listen-client-urls: http://127.0.0.1:2379,unix:///run/kvd/kvd.sock
advertise-client-urls: http://127.0.0.1:2379

# Keeps other web pages out of the JSON gateway.
cors: self
host-whitelist: auto

listen-peer-urls: https://0.0.0.0:2380
initial-advertise-peer-urls: https://m1.example:2380
initial-cluster: m1=https://m1.example:2380,m2=https://m2.example:2380,m3=https://m3.example:2380

peer-transport-security:
  cert-file: /etc/kvd/peer.pem
  # kvd.service copies it from /etc/credstore, where only root can read it.
  key-file: /run/credentials/kvd.service/kvd.peer-key
  # Use a separate CA for peers: any certificate from it grants full access to the data.
  trusted-ca-file: /etc/kvd/peer-ca.pem
  client-cert-auth: true

auto-compaction-mode: periodic
auto-compaction-retention: 24h
auto-compaction-on-nospace: true
log-outputs: [stderr]
