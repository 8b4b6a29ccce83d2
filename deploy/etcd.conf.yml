# Settings of a member in a file: kvd --config-file deploy/etcd.conf.yml
# Keys are those of etcd, so its own files work too. Flags and variables do not count beside a file.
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
  key-file: /etc/kvd/peer-key.pem
  # An authority for members alone: whoever has a certificate of it can read and write everything.
  trusted-ca-file: /etc/kvd/peer-ca.pem
  client-cert-auth: true

auto-compaction-mode: periodic
auto-compaction-retention: 24h
log-outputs: [stderr]
