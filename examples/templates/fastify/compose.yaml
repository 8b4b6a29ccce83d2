# Three replicas, each with a member of the cluster: docker compose up
x-replica: &replica
  build: .
  init: true
  restart: unless-stopped
  stop_grace_period: 30s
  depends_on:
    peer-secret: { condition: service_completed_successfully }
  environment:
    REPLICAS: app1,app2,app3

services:
  # Creates the peer secret on the first run.
  peer-secret:
    build: .
    command: ["sh", "-ec", "test -e secret/peers || (umask 077; head -c 32 /dev/urandom | base64 >secret/new; mv secret/new secret/peers)"]
    volumes: ["peer-secret:/app/secret"]
  app1:
    <<: *replica
    hostname: app1
    ports: ["127.0.0.1:8081:8080"]
    volumes: ["app1:/app/data", "peer-secret:/app/secret:ro"]
  app2:
    <<: *replica
    hostname: app2
    ports: ["127.0.0.1:8082:8080"]
    volumes: ["app2:/app/data", "peer-secret:/app/secret:ro"]
  app3:
    <<: *replica
    hostname: app3
    ports: ["127.0.0.1:8083:8080"]
    volumes: ["app3:/app/data", "peer-secret:/app/secret:ro"]

volumes:
  peer-secret:
  app1:
  app2:
  app3:
