# twemproxy in front of one dabbawal-router for each shard. See docs/guides/sharding.md.
dabbawal:
  listen: 127.0.0.1:6400
  redis: true
  hash: fnv1a_64
  hash_tag: "{}"
  distribution: ketama
  # An ejected shard's keys would be written to another shard.
  auto_eject_hosts: false
  # In milliseconds, and longer than the routers' --timeout.
  timeout: 60000
  # More connections could reorder a client's pipeline.
  server_connections: 1
  # The names decide where keys live. Never change them.
  servers:
    - 127.0.0.1:6381:1 shard1
    - 127.0.0.1:6382:1 shard2
