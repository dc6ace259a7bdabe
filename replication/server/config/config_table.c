/* The table of all options of both daemons: name, type, bounds, where it goes, what --help says. Defaults are not here
 * but in config_init, taken from dw_options_init, and --help prints them from there. */
#include <stddef.h>

#include "replication/server/config/config.h"

#define BOTH (DAEMON_PRIMARY | DAEMON_FOLLOWER)
#define FIELD(f) offsetof(struct config, f), sizeof(((struct config *)0)->f)
#define LIVE true
#define FIXED false
#define SIZE_MAX_BYTES (1ull << 50)
#define DAY_MS 86400000ull

static const struct option_word mode_words[] = {
    {"async", DW_ASYNC}, {"semi-sync", DW_SEMI_SYNC}, {"sync", DW_SYNC}, {NULL, 0}};
static const struct option_word ack_words[] = {
    {"received", DW_ACK_RECEIVED}, {"durable", DW_ACK_DURABLE}, {"applied", DW_ACK_APPLIED}, {NULL, 0}};
static const struct option_word durability_words[] = {
    {"disk", DW_DURABILITY_DISK}, {"os", DW_DURABILITY_OS}, {NULL, 0}};
static const struct option_word level_words[] = {
    {"debug", DW_LOG_DEBUG}, {"info", DW_LOG_INFO}, {"warn", DW_LOG_WARN}, {"error", DW_LOG_ERROR}, {NULL, 0}};

static const struct option_word yes_words[] = {{"yes", 1}, {"no", 0}, {NULL, 0}};
static const struct option_word evict_words[] = {
    {"deadline", DW_EVICT_DEADLINE}, {"unused", DW_EVICT_UNUSED}, {NULL, 0}};
static const struct option_word tls_words[] = {{"optional", DW_TLS_OPTIONAL}, {"required", DW_TLS_REQUIRED}, {NULL, 0}};
static const struct option_word loss_words[] = {{"stop", 0}, {"keep", 1}, {NULL, 0}};

/* clang-format off */
const struct option option_table[] = {
  {"data", NULL, OPTION_PATH, BOTH, BOTH, "DIR", "the data directory; made if missing", "Node", FIELD(data), 0, 0, NULL, FIXED},
  {"primary", NULL, OPTION_ADDRESS, DAEMON_FOLLOWER, DAEMON_FOLLOWER, "HOST:PORT", "the node to follow", NULL, FIELD(primary), 1, 0, NULL, FIXED},
  {"listen", NULL, OPTION_ADDRESS, BOTH, DAEMON_PRIMARY, "HOST:PORT", "where followers connect", NULL, FIELD(listen), 0, 0, NULL, FIXED},
  {"node-id", NULL, OPTION_NUMBER, BOTH, 0, "N", "unique in the cluster; drawn at random and kept if not given", NULL, FIELD(engine.node_id), 1, UINT64_MAX, NULL, FIXED},
  {"name", NULL, OPTION_TEXT, BOTH, 0, "NAME", "the name of this node in status output and logs: up to 47 letters, digits and ._-:[] (not only digits). The default is the host and port of --advertise or --listen", NULL, FIELD(name), 0, DW_NAME_BYTES - 1, NULL, FIXED},
  {"region", NULL, OPTION_TEXT, BOTH, 0, "NAME", "shown in status and metrics", NULL, FIELD(region), 0, DW_REGION_BYTES - 1, NULL, FIXED},
  {"priority", NULL, OPTION_NUMBER, BOTH, 0, "N", "among followers with the same log the highest is promoted; 0: never", NULL, FIELD(engine.priority), 0, 1000000, NULL, LIVE},
  {"apply-delay", NULL, OPTION_TIME, BOTH, 0, "TIME", "as a follower it has the log at once, and applies it so much later; a --priority of 100 then counts as 0", NULL, FIELD(engine.apply_delay_ms), 0, 366 * DAY_MS, NULL, FIXED},

  {"resp", NULL, OPTION_ADDRESS, BOTH, 0, "HOST:PORT", "serve Redis clients here", "Front ends", FIELD(resp), 0, 0, NULL, FIXED},
  {"http", NULL, OPTION_ADDRESS, BOTH, 0, "HOST:PORT", "serve a page for browsers, /metrics /healthz /readyz /status /events /primary /replica here", NULL, FIELD(http), 0, 0, NULL, FIXED},
  {"client-address", NULL, OPTION_ADDRESS, BOTH, 0, "HOST:PORT", "where clients reach --resp, told to the other nodes; --resp itself if not given", NULL, FIELD(client_address), 1, 0, NULL, FIXED},
  {"cluster-name", "cluster", OPTION_TEXT, BOTH, 0, "NAME", "of this cluster, at the coordinator and for SENTINEL [dabbawal]", NULL, FIELD(cluster_name), 0, 63, NULL, FIXED},
  {"max-staleness", NULL, OPTION_TIME, BOTH, 0, "MS", "default bound of reads here, and of /readyz; 0: none", NULL, FIELD(max_staleness_ms), 0, 365 * DAY_MS, NULL, LIVE},
  {"max-clients", NULL, OPTION_NUMBER, BOTH, 0, "N", "Redis clients at once", NULL, FIELD(max_clients), 1, 1000000, NULL, LIVE},
  {"login-timeout", NULL, OPTION_TIME, BOTH, 0, "TIME", "a Redis client has so long for handshake and log-in", NULL, FIELD(login_ms), 100, 600000, NULL, LIVE},
  {"open-metrics", NULL, OPTION_FLAG, BOTH, 0, NULL, "/metrics needs no log-in", NULL, FIELD(open_metrics), 0, 1, NULL, LIVE},
  {"client-memory", NULL, OPTION_SIZE, BOTH, 0, "SIZE", "what commands and replies of all Redis clients may hold together; 0: a quarter of the memory that the process may use, at least 192MiB", NULL, FIELD(client_memory), 0, SIZE_MAX_BYTES, NULL, LIVE},
  {"script-timeout", NULL, OPTION_TIME, BOTH, 0, "TIME", "a Lua script is stopped after this; all writers wait while one runs", NULL, FIELD(script_timeout_ms), 10, 60000, NULL, LIVE},
  {"script-memory", NULL, OPTION_SIZE, BOTH, 0, "SIZE", "a Lua script that needs more is stopped", NULL, FIELD(script_memory), 1u << 20, 256u << 20, NULL, LIVE},
  {"resp-threads", NULL, OPTION_NUMBER, BOTH, 0, "N", "threads that serve Redis clients, 1 to 64; 0: 2, or 1 where there are two processors at most", NULL, FIELD(resp_threads), 0, 64, NULL, FIXED},

  {"mode", NULL, OPTION_WORD, BOTH, 0, "MODE", "whom a write waits for; a node that was started with async needs a restart for another", "Commits", FIELD(engine.mode), 0, 0, mode_words, LIVE},
  {"acks", NULL, OPTION_NUMBER, BOTH, 0, "N", "how many followers, in semi-sync and sync mode", NULL, FIELD(engine.acks), 1, DW_MAX_ACKS, NULL, FIXED},
  {"ack", NULL, OPTION_WORD, BOTH, 0, "LEVEL", "what they must have done", NULL, FIELD(engine.ack), 0, 0, ack_words, LIVE},
  {"ack-timeout", NULL, OPTION_TIME, BOTH, 0, "MS", "how long a write (follower: a STRONG read) waits", NULL, FIELD(engine.ack_timeout_ms), 1, DAY_MS, NULL, LIVE},
  {"durability", NULL, OPTION_WORD, BOTH, 0, "WHAT", "synced to disk before OK, or handed to the kernel", NULL, FIELD(engine.durability), 0, 0, durability_words, LIVE},

  {"sync-interval", NULL, OPTION_TIME, BOTH, 0, "MS", "background sync of --durability os", "Log and store", FIELD(engine.sync_interval_ms), 1, 3600000, NULL, LIVE},
  {"segment-bytes", NULL, OPTION_SIZE, BOTH, 0, "SIZE", "one file of the log, at most", NULL, FIELD(engine.segment_bytes), 65536, 4ull << 30, NULL, FIXED},
  {"retain-bytes", NULL, OPTION_SIZE, BOTH, 0, "SIZE", "log kept for followers that are away, and for the archive", NULL, FIELD(engine.retain_bytes), 0, SIZE_MAX_BYTES, NULL, LIVE},
  {"retain", "retain-ms", OPTION_TIME, BOTH, 0, "TIME", "for how long it is kept for followers; whichever is reached first", NULL, FIELD(engine.retain_ms), 0, 3650 * DAY_MS, NULL, LIVE},
  {"block-cache", NULL, OPTION_SIZE, BOTH, 0, "SIZE", "the store's cache for reads", NULL, FIELD(engine.block_cache_bytes), 0, SIZE_MAX_BYTES, NULL, FIXED},
  {"record-cache", NULL, OPTION_SIZE, BOTH, 0, "SIZE", "of --block-cache, for single records that were read lately; 0: half of it; 1: none", NULL, FIELD(engine.record_cache_bytes), 0, SIZE_MAX_BYTES, NULL, FIXED},
  {"memtable", NULL, OPTION_SIZE, BOTH, 0, "SIZE", "the store's buffer for writes", NULL, FIELD(engine.memtable_bytes), 65536, 16ull << 30, NULL, FIXED},
  {"repair-from", NULL, OPTION_ADDRESSES, BOTH, 0, "HOST:PORT,...", "peers whose blocks a damaged log is repaired with", NULL, FIELD(repair_from), 0, 0, NULL, FIXED},
  {"scrub-rate", NULL, OPTION_SIZE, BOTH, 0, "SIZE", "log read per second in search of damage; 0: none", NULL, FIELD(engine.scrub_bytes_per_s), 0, 1ull << 40, NULL, LIVE},
  {"scrub-interval", NULL, OPTION_TIME, BOTH, 0, "TIME", "from the beginning of one pass to the next", NULL, FIELD(engine.scrub_interval_ms), 1, 3650 * DAY_MS, NULL, LIVE},
  {"token-retain", NULL, OPTION_TIME, BOTH, 0, "TIME", "how long writes are remembered by their tokens, so that they happen once", NULL, FIELD(engine.token_ms), 60000, 3650 * DAY_MS, NULL, LIVE},
  {"token-bytes", NULL, OPTION_SIZE, BOTH, 0, "SIZE", "what all tokens may take; then the oldest are forgotten, but none of the last minute", NULL, FIELD(engine.token_bytes), 0, SIZE_MAX_BYTES, NULL, LIVE},
  {"zstd-level", NULL, OPTION_NUMBER, BOTH, 0, "N", "compression of the log, -5 to 19; 0: none", NULL, FIELD(engine.zstd_level), -5, 19, NULL, LIVE},

  {"archive", NULL, OPTION_TEXT, BOTH, 0, "URL", "file:///DIR or s3://BUCKET/PREFIX: one of the nodes that name it copies the log there", "Archive", FIELD(engine.archive), 0, 512, NULL, FIXED},
  {"archive-interval", NULL, OPTION_TIME, BOTH, 0, "TIME", "so long a commit waits at most before it is sent there", NULL, FIELD(engine.archive_ms), 20, 60000, NULL, FIXED},

  {"max-bytes", NULL, OPTION_SIZE, BOTH, 0, "SIZE", "the primary DELETES keys where they and their values take more; 0: never", "Caches", FIELD(engine.max_bytes), 0, SIZE_MAX_BYTES, NULL, FIXED},
  {"max-bytes-prefix", NULL, OPTION_TEXT, BOTH, 0, "PREFIX", "only keys that begin with it count and go; all if not given", NULL, FIELD(max_bytes_prefix), 0, DW_MAX_PREFIX_BYTES, NULL, FIXED},
  {"evict", NULL, OPTION_WORD, BOTH, 0, "WHAT", "what goes first: the nearest deadline and then the longest unused, or only the latter", NULL, FIELD(engine.evict), 0, 0, evict_words, FIXED},

  {"heartbeat", NULL, OPTION_TIME, BOTH, 0, "MS", "heartbeats and staleness probes between nodes", "Links between nodes", FIELD(engine.heartbeat_ms), 10, 60000, NULL, FIXED},
  {"peer-timeout", NULL, OPTION_TIME, BOTH, 0, "MS", "a silent peer is disconnected", NULL, FIELD(engine.peer_timeout_ms), 20, 3600000, NULL, FIXED},

  {"tls-dir", NULL, OPTION_PATH, BOTH, 0, "DIR", "has ca.crt, tls.crt, tls.key and perhaps ca.crl, as `dabbawal certs node` makes it; read again when they change", "TLS", FIELD(engine.tls_dir), 0, 0, NULL, FIXED},
  {"tls", NULL, OPTION_WORD, BOTH, 0, "WHEN", "optional takes plain connections too, for changing over; required if not given and there are certificates", NULL, FIELD(engine.tls), 0, 0, tls_words, FIXED},
  {"insecure", NULL, OPTION_FLAG, BOTH, 0, NULL, "serve other machines without security settings: anybody who reaches a port reads and writes everything", NULL, FIELD(insecure), 0, 1, NULL, FIXED},
  {"tls-cert", NULL, OPTION_PATH, BOTH, 0, "FILE", "this node's certificate and those that lead to an authority, in place of tls.crt", NULL, FIELD(engine.tls_cert), 0, 0, NULL, FIXED},
  {"tls-key", NULL, OPTION_PATH, BOTH, 0, "FILE", "its key, in place of tls.key", NULL, FIELD(engine.tls_key), 0, 0, NULL, FIXED},
  {"tls-ca", NULL, OPTION_PATH, BOTH, 0, "FILE", "the authorities that are trusted, in place of ca.crt", NULL, FIELD(engine.tls_ca), 0, 0, NULL, FIXED},
  {"tls-crl", NULL, OPTION_PATH, BOTH, 0, "FILE", "their revocation lists, in place of ca.crl", NULL, FIELD(engine.tls_crl), 0, 0, NULL, FIXED},
  {"tls-nodes", NULL, OPTION_TEXT, BOTH, 0, "NAME,...", "only certificates of these names are nodes; needed where they do not say so themselves, as an existing authority's", NULL, FIELD(engine.tls_nodes), 0, 4200, NULL, FIXED},

  {"peers", NULL, OPTION_ADDRESSES, BOTH, 0, "HOST:PORT,...", "all other nodes of the cluster, by their --listen: who is asked at a promotion. This one may be among them", "Failover", FIELD(peers), 0, 0, NULL, FIXED},
  {"advertise", NULL, OPTION_ADDRESS, BOTH, 0, "HOST:PORT", "where other nodes reach --listen; --listen itself if not given", NULL, FIELD(advertise), 1, 0, NULL, FIXED},
  {"coordinator", NULL, OPTION_COORDINATOR, BOTH, 0, "etcd://HOST:PORT,...", "who holds the lease there is primary; etcds://: over TLS", NULL, FIELD(coordinator), 0, 0, NULL, FIXED},
  {"coordinator-ca", NULL, OPTION_PATH, BOTH, 0, "FILE", "the authority of etcd's certificates; the system's if not given", NULL, FIELD(coordinator_access.ca), 0, 0, NULL, FIXED},
  {"coordinator-cert", NULL, OPTION_PATH, BOTH, 0, "FILE", "the certificate that is shown to etcd", NULL, FIELD(coordinator_access.cert), 0, 0, NULL, FIXED},
  {"coordinator-key", NULL, OPTION_PATH, BOTH, 0, "FILE", "its key", NULL, FIELD(coordinator_access.key), 0, 0, NULL, FIXED},
  {"coordinator-user", NULL, OPTION_TEXT, BOTH, 0, "NAME", "a user of etcd's", NULL, FIELD(coordinator_access.user), 0, 255, NULL, FIXED},
  {"coordinator-password-file", NULL, OPTION_PATH, BOTH, 0, "FILE", "has that user's password; DABBAWAL_COORDINATOR_PASSWORD if not given", NULL, FIELD(coordinator_access.password_file), 0, 0, NULL, FIXED},
  {"lease-ttl", "lease-ttl-ms", OPTION_TIME, BOTH, 0, "TIME", "of the lease; a primary stops a fifth earlier", NULL, FIELD(failover.lease_ttl_ms), 2000, 600000, NULL, FIXED},
  {"renew-interval", NULL, OPTION_TIME, BOTH, 0, "TIME", "between two renewals, of the lease and of what the node says of itself", NULL, FIELD(failover.renew_ms), 50, 60000, NULL, FIXED},
  {"poll-interval", NULL, OPTION_TIME, BOTH, 0, "TIME", "between two looks at the coordinator; a fifth of it while there is no primary", NULL, FIELD(failover.poll_ms), 20, 60000, NULL, FIXED},
  {"missed-renewals", NULL, OPTION_NUMBER, BOTH, 0, "N", "after which a primary is suspected", NULL, FIELD(failover.missed_renewals), 1, 100, NULL, FIXED},
  {"early-takeover", NULL, OPTION_WORD, BOTH, 0, "YES|NO", "take the lease of a suspected primary whose host refuses connections", NULL, FIELD(failover.early), 0, 0, yes_words, LIVE},
  {"candidate-wait", NULL, OPTION_TIME, BOTH, 0, "TIME", "a candidate waits so long for each better one", NULL, FIELD(failover.candidate_wait_ms), 10, 600000, NULL, LIVE},
  {"prefer-region", NULL, OPTION_TEXT, BOTH, 0, "NAME", "among equals of the same priority its nodes go first", NULL, FIELD(preferred_region), 0, DW_REGION_BYTES - 1, NULL, FIXED},
  {"failover-max-lag", NULL, OPTION_TIME, BOTH, 0, "TIME", "a node whose data is older is not promoted; 0: any age will do", NULL, FIELD(failover.max_lag_ms), 0, 365 * DAY_MS, NULL, LIVE},
  {"failover-cooldown", NULL, OPTION_TIME, BOTH, 0, "TIME", "between two failovers", NULL, FIELD(failover.cooldown_ms), 0, DAY_MS, NULL, LIVE},
  {"max-failovers-per-hour", NULL, OPTION_NUMBER, BOTH, 0, "N", "0: no cap", NULL, FIELD(failover.max_per_hour), 0, 16, NULL, LIVE},
  {"on-coordinator-loss", NULL, OPTION_WORD, BOTH, 0, "WHAT", "a primary stops, or goes on as long as enough followers confirm", NULL, FIELD(failover.keep), 0, 0, loss_words, FIXED},
  {"auto-rejoin", NULL, OPTION_FLAG, BOTH, 0, NULL, "an old primary follows the new one by itself; what only it has goes to DIR/diverged", NULL, FIELD(auto_rejoin), 0, 1, NULL, FIXED},

  {"config", NULL, OPTION_PATH, BOTH, 0, "FILE", "lines of `name = value`, names as here; flags win; SIGHUP reads it again", "Process", FIELD(file), 0, 0, NULL, FIXED},
  {"log-level", NULL, OPTION_WORD, BOTH, 0, "LEVEL", "the least that is logged", NULL, FIELD(log_level), 0, 0, level_words, LIVE},
  {"log-file", NULL, OPTION_PATH, BOTH, 0, "FILE", "instead of stderr; SIGHUP reopens it", NULL, FIELD(log_file), 0, 0, NULL, FIXED},
  {"audit-keep", NULL, OPTION_SIZE, BOTH, 0, "SIZE", "of DIR/audit.log and the files before it; the oldest are removed. 0: all", NULL, FIELD(audit_keep_bytes), 0, SIZE_MAX_BYTES, NULL, FIXED},
  {"pid-file", NULL, OPTION_PATH, BOTH, 0, "FILE", "written when ready, removed at the end", NULL, FIELD(pid_file), 0, 0, NULL, FIXED},
  {"help", "h", OPTION_FLAG, BOTH, 0, NULL, "lists the options", NULL, FIELD(help), 0, 0, NULL, FIXED},
  {"version", "V", OPTION_FLAG, BOTH, 0, NULL, "says which version this is", NULL, FIELD(version), 0, 0, NULL, FIXED},
};
const size_t option_count = sizeof option_table / sizeof *option_table;
/* clang-format on */
