# The config file of member m1 in docs/deploy.md, once it runs under kvd.service.
# The keys are etcd's, so its files work too. The file holds all settings: flags and KVD_ variables must agree with it.
name: m1
data-dir: /var/lib/kvd

listen-client-urls: https://10.0.0.1:2379
advertise-client-urls: https://10.0.0.1:2379
listen-peer-urls: https://10.0.0.1:2380
initial-advertise-peer-urls: https://10.0.0.1:2380
listen-metrics-urls: http://10.0.0.1:2381
initial-cluster: m1=https://10.0.0.1:2380,m2=https://10.0.0.2:2380,m3=https://10.0.0.3:2380

# Keeps clients out of the peer port, because their certificates come from the same CA.
# kvd.service copies this file and the private key from /etc/credstore, where only root can read them.
peer-secret-file: /run/credentials/kvd.service/kvd.peer-secret

# Keeps one day of history, and less if the store would otherwise be full.
auto-compaction-retention: 24h
auto-compaction-on-nospace: true

client-transport-security: &tls
  cert-file: /etc/kvd/m1.pem
  key-file: /run/credentials/kvd.service/kvd.key
  trusted-ca-file: /etc/kvd/ca.pem
  client-cert-auth: true
peer-transport-security:
  <<: *tls
