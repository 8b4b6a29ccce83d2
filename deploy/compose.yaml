# Three members on one host, each with a volume: docker compose -f deploy/compose.yaml up
# The image is built locally if it is missing, and never pulled.
x-image: &image
  image: quorate
  pull_policy: never

# All members use the same settings. They discover each other, and one whose volume was deleted rejoins automatically.
x-member: &member
  <<: *image
  restart: unless-stopped
  stop_grace_period: 15s
  depends_on:
    peer-secret: { condition: service_completed_successfully }
  environment:
    KVD_BOOTSTRAP_EXPECT: "3"
    KVD_JOIN: m1,m2,m3
    KVD_REJOIN_AFTER_DATA_LOSS: "true"
    KVD_LISTEN_PEER_URLS: http://0.0.0.0:2380
    KVD_PEER_SECRET_FILE: /run/peer-secret/secret
    # Keeps one hour of history, and less if the store would otherwise be full.
    KVD_AUTO_COMPACTION_RETENTION: 1h
    KVD_AUTO_COMPACTION_ON_NOSPACE: "true"
    # Overrides the image's default, to advertise the host name to clients.
    KVD_ADVERTISE_CLIENT_URLS: ""

services:
  # Creates the peer secret on the first run. It also builds the image for all, because parallel builds of one tag can fail.
  peer-secret:
    <<: *image
    build:
      context: ..
      dockerfile: deploy/Dockerfile
    user: root
    entrypoint: ["sh", "-ec"]
    command:
      - |
        cd /run/peer-secret
        test -e secret && exit
        head -c 32 /dev/urandom | base64 >new
        chown node new
        chmod 400 new
        mv new secret
    volumes: ["peer-secret:/run/peer-secret"]
  m1:
    <<: *member
    hostname: m1
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["m1:/var/lib/kvd", "peer-secret:/run/peer-secret:ro"]
  m2:
    <<: *member
    hostname: m2
    ports: ["127.0.0.1:22379:2379"]
    volumes: ["m2:/var/lib/kvd", "peer-secret:/run/peer-secret:ro"]
  m3:
    <<: *member
    hostname: m3
    ports: ["127.0.0.1:32379:2379"]
    volumes: ["m3:/var/lib/kvd", "peer-secret:/run/peer-secret:ro"]

volumes:
  peer-secret:
  m1:
  m2:
  m3:
