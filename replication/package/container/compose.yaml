# A cluster for trying dabbawal on one machine: etcd, three nodes, and a router at 127.0.0.1:6400.
# It has no TLS and no users, so everyone on this machine can read and write its data.
#
#   ./dw package
#   docker compose -f replication/package/container/compose.yaml up --build --wait
name: dabbawal

x-container: &container
  pull_policy: build
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-build: &build
  context: ../../../build/package
  dockerfile: ../../replication/package/container/Containerfile
  target: dabbawal

x-dabbawal: &dabbawal
  <<: *container
  build: *build
  mem_limit: 1g
  stop_grace_period: 60s
  healthcheck:
    test: [CMD, curl, --fail, --silent, "http://127.0.0.1:8400/readyz"]
    interval: 2s
    timeout: 5s
    start_period: 5m

# The primary hands over its role when it stops, for which it needs etcd.
x-node: &node
  <<: *dabbawal
  depends_on: [etcd]

x-settings: &settings
  DABBAWAL_CLUSTER_NAME: dabbawal
  DABBAWAL_COORDINATOR: etcd://etcd:2379
  DABBAWAL_PEERS: db1:7400,db2:7400,db3:7400
  DABBAWAL_WAIT_FOR_PEERS: "yes"
  DABBAWAL_MODE: sync
  DABBAWAL_AUTO_REJOIN: "yes"
  DABBAWAL_MAX_STALENESS: 10s
  DABBAWAL_INSECURE: "yes"

services:
  etcd:
    <<: *container
    build: {<<: *build, target: etcd}
    environment:
      ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd:2379
      ETCD_AUTO_COMPACTION_MODE: periodic
      ETCD_AUTO_COMPACTION_RETENTION: 1h
      ETCD_UNSUPPORTED_ARCH: arm64 # etcd 3.4 does not start on Arm without it
    volumes: ["etcd:/data"]

  db1:
    <<: *node
    environment:
      <<: *settings
      DABBAWAL_NODE_ID: "1"
      DABBAWAL_NAME: db1
      DABBAWAL_ADVERTISE: db1:7400
      DABBAWAL_CLIENT_ADDRESS: db1:6400
    volumes: ["db1:/var/lib/dabbawal"]

  db2:
    <<: *node
    environment:
      <<: *settings
      DABBAWAL_NODE_ID: "2"
      DABBAWAL_NAME: db2
      DABBAWAL_ADVERTISE: db2:7400
      DABBAWAL_CLIENT_ADDRESS: db2:6400
    volumes: ["db2:/var/lib/dabbawal"]

  db3:
    <<: *node
    environment:
      <<: *settings
      DABBAWAL_NODE_ID: "3"
      DABBAWAL_NAME: db3
      DABBAWAL_ADVERTISE: db3:7400
      DABBAWAL_CLIENT_ADDRESS: db3:6400
    volumes: ["db3:/var/lib/dabbawal"]

  router:
    <<: *dabbawal
    command: [dabbawal-router, --from-env]
    environment:
      DABBAWAL_NODES: db1:6400,db2:6400,db3:6400
      DABBAWAL_ALLOW_REMOTE: "yes"
    ports: ["127.0.0.1:6400:6400"]

volumes:
  etcd:
  db1:
  db2:
  db3:
