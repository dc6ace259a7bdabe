/* The table of all options of both daemons: name, type, bounds, default, where it goes, what --help says. The engine's
 * numbers come from option_table.h. The fields of `engine` and `failover` have the library's defaults. */
#include <stddef.h>

#include "engine/settings/option_table.h"
#include "replication/server/config/client_defaults.h"
#include "replication/server/config/config.h"

#define BOTH (DAEMON_PRIMARY | DAEMON_FOLLOWER)
#define FIELD(f) offsetof(struct config, f), sizeof(((struct config *)0)->f)
#define LIVE .live = true
#define FIXED .live = false
#define ENGINE_ROW(field, usual, least, most, checked, flag, value_type, placeholder, ...)                             \
  {flag, .type = value_type, BOTH, 0, placeholder, .offset = FIELD(engine.field), least, most, __VA_ARGS__},
#define ENGINE_LIVE(...) ENGINE_ROW(__VA_ARGS__, LIVE)
#define ENGINE_FIXED(...) ENGINE_ROW(__VA_ARGS__, FIXED)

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
  {"data", NULL, OPTION_PATH, BOTH, BOTH, "DIR", "The data directory. It is created if it does not exist.", "Node", FIELD(data), 0, 0, NULL, FIXED},
  {"primary", NULL, OPTION_ADDRESS, DAEMON_FOLLOWER, DAEMON_FOLLOWER, "HOST:PORT", "The address of the node to replicate from, which is that node's --listen address.", NULL, FIELD(primary), 1, 0, NULL, FIXED},
  {"listen", NULL, OPTION_ADDRESS, BOTH, DAEMON_PRIMARY, "HOST:PORT", "The address on which this node accepts replication connections from other nodes.", NULL, FIELD(listen), 0, 0, NULL, FIXED},
  {"node-id", NULL, OPTION_NUMBER, BOTH, 0, "N", "The numeric id of this node, which must be unique in the cluster. By default, a random id is generated at the first start and stored in the data directory.", NULL, FIELD(engine.node_id), 1, UINT64_MAX, NULL, FIXED},
  {"name", NULL, OPTION_TEXT, BOTH, 0, "NAME", "The name of this node in status output and logs: up to 47 letters, digits and ._-:[] (not only digits). The default is the host and port of --advertise or --listen.", NULL, FIELD(name), 0, DW_NAME_BYTES - 1, NULL, FIXED},
  {"region", NULL, OPTION_TEXT, BOTH, 0, "NAME", "A label for the location of this node. It appears in status output and metrics, and --prefer-region refers to it.", NULL, FIELD(engine.region), 0, DW_REGION_BYTES - 1, NULL, FIXED},
  ROLE_OPTIONS(ENGINE_LIVE, ENGINE_FIXED)

  {"resp", NULL, OPTION_ADDRESS, BOTH, 0, "HOST:PORT", "The address on which this node serves Redis clients (the RESP protocol).", "Clients and HTTP", FIELD(resp), 0, 0, NULL, FIXED},
  {"http", NULL, OPTION_ADDRESS, BOTH, 0, "HOST:PORT", "The address of the HTTP server, which serves the status page and /metrics, /healthz, /readyz, /status, /events, /primary and /replica.", NULL, FIELD(http), 0, 0, NULL, FIXED},
  {"client-address", NULL, OPTION_ADDRESS, BOTH, 0, "HOST:PORT", "The address at which Redis clients can reach this node. Other nodes use it to direct clients here. The default is the --resp address.", NULL, FIELD(client_address), 1, 0, NULL, FIXED},
  {"cluster-name", "cluster", OPTION_TEXT, BOTH, 0, "NAME", "The name of the cluster in etcd and in replies to SENTINEL commands. If it is not set, SENTINEL uses the name dabbawal.", NULL, FIELD(cluster_name), 0, 63, NULL, FIXED},
  {"max-staleness", NULL, OPTION_TIME, BOTH, 0, "MS", "Refuse reads, and fail the /readyz check, if this node's data may be older than this. A client can choose another limit for its own reads. 0 means no limit.", NULL, FIELD(max_staleness_ms), 0, 365 * OPTION_DAY_MS, NULL, LIVE},
  {"max-clients", NULL, OPTION_NUMBER, BOTH, 0, "N", "The maximum number of Redis clients that can be connected at the same time.", NULL, FIELD(max_clients), 1, 1000000, NULL, LIVE, .usual = 10000},
  {"user-write-rate", NULL, OPTION_NUMBER, BOTH, 0, "N", "The number of writes per second that each user without the admin permission may make, unless the user's policy has a write-rate. Further writes are refused with -OVERLOADED. 0 means no limit.", NULL, FIELD(user_write_rate), 0, 100000000, NULL, LIVE},
  {"login-timeout", NULL, OPTION_TIME, BOTH, 0, "TIME", "The time that a new Redis client has to complete the TLS handshake and authenticate before it is disconnected.", NULL, FIELD(login_ms), 100, 600000, NULL, LIVE, .usual = RESP_LOGIN_MS},
  {"open-metrics", NULL, OPTION_FLAG, BOTH, 0, NULL, "Serve /metrics without authentication.", NULL, FIELD(open_metrics), 0, 1, NULL, LIVE},
  {"client-memory", NULL, OPTION_SIZE, BOTH, 0, "SIZE", "The total memory limit for the buffered commands and replies of all Redis clients. 0 selects a share of --memory if that is set, and otherwise a quarter of the memory available to the process, but at least 192MiB.", NULL, FIELD(client_memory), 0, OPTION_MAX_BYTES, NULL, LIVE},
  {"script-timeout", NULL, OPTION_TIME, BOTH, 0, "TIME", "Abort a Lua script that runs longer than this. Writes to the keys that it has used wait until it ends.", NULL, FIELD(script_timeout_ms), 10, 60000, NULL, LIVE, .usual = RESP_SCRIPT_TIMEOUT_MS},
  {"script-memory", NULL, OPTION_SIZE, BOTH, 0, "SIZE", "Abort a Lua script that needs more memory than this.", NULL, FIELD(script_memory), 1u << 20, 256u << 20, NULL, LIVE, .usual = RESP_SCRIPT_MEMORY},
  {"notify-keyspace-events", NULL, OPTION_EVENTS, BOTH, 0, "CLASSES", "The keyspace notifications that this node publishes, in the letters of Redis. For example, KEA selects all events and Ex selects expired keys. By default there are none.", NULL, FIELD(keyspace_events), 0, 0, NULL, LIVE},
  {"tracking-table-max-keys", NULL, OPTION_NUMBER, BOTH, 0, "N", "The maximum number of keys that this node remembers for client-side caching (CLIENT TRACKING). 0 sets no limit. The keys also use at most a quarter of --client-memory.", NULL, FIELD(tracking_max_keys), 0, 1000000000, NULL, LIVE, .usual = 1000000},
  {"resp-threads", NULL, OPTION_NUMBER, BOTH, 0, "N", "The number of threads that serve Redis clients, from 1 to 64. 0 selects two threads, or one on a machine with at most two CPUs.", NULL, FIELD(resp_threads), 0, 64, NULL, FIXED},

  {"mode", NULL, OPTION_WORD, BOTH, 0, "MODE", "Whether a write waits for followers. async does not wait, sync waits, and semi-sync waits but falls back to async after --ack-timeout. A node that was started in async mode needs a restart to use another mode.", "Commits", FIELD(engine.mode), 0, 0, mode_words, LIVE},
  QUORUM_OPTIONS(ENGINE_LIVE, ENGINE_FIXED)
  {"ack", NULL, OPTION_WORD, BOTH, 0, "LEVEL", "What a follower must have done with a write for its acknowledgement to count: received it, synced it to disk (durable), or made it visible to reads (applied).", NULL, FIELD(engine.ack), 0, 0, ack_words, LIVE},
  COMMIT_OPTIONS(ENGINE_LIVE, ENGINE_FIXED)
  {"overload-target", NULL, OPTION_TIME, BOTH, 0, "MS", "Hold writes back when their latency would otherwise stay above this, and refuse them with -OVERLOADED after --ack-timeout. Set it to at least four times the latency of a write on an idle cluster. 0 means that no write is held back, unless a policy has a priority.", NULL, FIELD(overload_target_ms), 0, 60000, NULL, LIVE},
  {"durability", NULL, OPTION_WORD, BOTH, 0, "WHAT", "When a write counts as stored on this node. disk syncs the log to disk before replying OK. os only hands the write to the operating system, so a power failure can lose it.", NULL, FIELD(engine.durability), 0, 0, durability_words, LIVE},

  STORAGE_OPTIONS(ENGINE_LIVE, ENGINE_FIXED)
  {"repair-from", NULL, OPTION_ADDRESSES, BOTH, 0, "HOST:PORT,...", "The --listen addresses of the nodes from which to fetch intact blocks if this node's write-ahead log is corrupt.", NULL, FIELD(engine.repair_from), 0, 0, NULL, FIXED},
  UPKEEP_OPTIONS(ENGINE_LIVE, ENGINE_FIXED)

  {"archive", NULL, OPTION_TEXT, BOTH, 0, "URL", "Continuously copy the write-ahead log to this backup location: file:///DIR or s3://BUCKET/PREFIX. If several nodes have the same URL, one of them does the copying.", "Archive", FIELD(engine.archive), 0, 512, NULL, FIXED},
  ARCHIVE_OPTIONS(ENGINE_LIVE, ENGINE_FIXED)

  EVICTION_OPTIONS(ENGINE_LIVE, ENGINE_FIXED)
  {"max-bytes-prefix", NULL, OPTION_TEXT, BOTH, 0, "PREFIX", "Apply --max-bytes only to keys that start with PREFIX. Other keys are neither counted nor evicted. By default, the limit applies to all keys.", NULL, FIELD(engine.max_bytes_prefix), 0, DW_MAX_PREFIX_BYTES, NULL, FIXED},
  {"evict", NULL, OPTION_WORD, BOTH, 0, "WHAT", "Which keys to evict first when --max-bytes is exceeded. deadline evicts the keys that expire soonest, then the least recently used keys. unused evicts the least recently used keys regardless of expiry.", NULL, FIELD(engine.evict), 0, 0, evict_words, FIXED},

  PEER_OPTIONS(ENGINE_LIVE, ENGINE_FIXED)

  {"tls-dir", NULL, OPTION_PATH, BOTH, 0, "DIR", "Enable TLS with the files in DIR: ca.crt, tls.crt, tls.key and optionally ca.crl, as created by `dabbawal certs node`. The files are reloaded when they change.", "TLS", FIELD(engine.tls_dir), 0, 0, NULL, FIXED},
  {"key-file", NULL, OPTION_TEXT, BOTH, 0, "FILE", "Read the master key for encryption at rest from FILE. Create it with dabbawal keys init.", NULL, FIELD(key_file), 0, 512, NULL, FIXED},
  {"key-command", NULL, OPTION_TEXT, BOTH, 0, "COMMAND", "Run COMMAND with /bin/sh to get the master key for encryption at rest. It must print what a key file would hold.", NULL, FIELD(key_command), 0, 512, NULL, FIXED},
  {"tls", NULL, OPTION_WORD, BOTH, 0, "WHEN", "Whether connections must use TLS. optional also accepts unencrypted connections, for migrating a running cluster to TLS. If certificates are configured, the default is required.", NULL, FIELD(engine.tls), 0, 0, tls_words, FIXED},
  {"insecure", NULL, OPTION_FLAG, BOTH, 0, NULL, "Allow connections from other machines even though TLS or authentication is not set up. Anyone who can reach an unprotected port can read and write all data.", NULL, FIELD(insecure), 0, 1, NULL, FIXED},
  {"tls-cert", NULL, OPTION_PATH, BOTH, 0, "FILE", "The file with this node's TLS certificate and any intermediate certificates. It overrides tls.crt in --tls-dir.", NULL, FIELD(engine.tls_cert), 0, 0, NULL, FIXED},
  {"tls-key", NULL, OPTION_PATH, BOTH, 0, "FILE", "The file with the private key of this node's TLS certificate. It overrides tls.key in --tls-dir.", NULL, FIELD(engine.tls_key), 0, 0, NULL, FIXED},
  {"tls-ca", NULL, OPTION_PATH, BOTH, 0, "FILE", "The file with the trusted CA certificates. It overrides ca.crt in --tls-dir.", NULL, FIELD(engine.tls_ca), 0, 0, NULL, FIXED},
  {"tls-crl", NULL, OPTION_PATH, BOTH, 0, "FILE", "The file with the certificate revocation lists of the trusted CAs. It overrides ca.crl in --tls-dir.", NULL, FIELD(engine.tls_crl), 0, 0, NULL, FIXED},
  {"tls-nodes", NULL, OPTION_TEXT, BOTH, 0, "NAME,...", "Accept only certificates with these names as cluster nodes. This is required if the certificates do not mark themselves as node certificates, as with those from your own CA.", NULL, FIELD(engine.tls_nodes), 0, 4200, NULL, FIXED},

  {"peers", NULL, OPTION_ADDRESSES, BOTH, 0, "HOST:PORT,...", "The --listen addresses of all other nodes in the cluster. A node asks these peers for their votes when it is promoted. The list may include this node's own address. Ignored after the first dabbawal member or dabbawal cluster change.", "Failover", FIELD(peers), 0, 0, NULL, FIXED},
  {"advertise", NULL, OPTION_ADDRESS, BOTH, 0, "HOST:PORT", "The address at which other nodes can reach this node's --listen port. The default is the --listen address.", NULL, FIELD(advertise), 1, 0, NULL, FIXED},
  {"coordinator", NULL, OPTION_COORDINATOR, BOTH, 0, "etcd://HOST:PORT,...", "Enable automatic failover with these etcd endpoints. The node that holds the lease in etcd is the primary. Use etcds:// to connect with TLS.", NULL, FIELD(coordinator), 0, 0, NULL, FIXED},
  {"coordinator-ca", NULL, OPTION_PATH, BOTH, 0, "FILE", "The file with the CA certificate for verifying etcd's certificates. The default is the system's trusted CAs.", NULL, FIELD(failover.ca), 0, 0, NULL, FIXED},
  {"coordinator-cert", NULL, OPTION_PATH, BOTH, 0, "FILE", "The file with the client certificate that this node presents to etcd.", NULL, FIELD(failover.cert), 0, 0, NULL, FIXED},
  {"coordinator-key", NULL, OPTION_PATH, BOTH, 0, "FILE", "The file with the private key for --coordinator-cert.", NULL, FIELD(failover.key), 0, 0, NULL, FIXED},
  {"coordinator-user", NULL, OPTION_TEXT, BOTH, 0, "NAME", "The user name for authenticating to etcd.", NULL, FIELD(failover.user), 0, 255, NULL, FIXED},
  {"coordinator-password-file", NULL, OPTION_PATH, BOTH, 0, "FILE", "The file that contains the password of --coordinator-user. By default, the password is read from the environment variable DABBAWAL_COORDINATOR_PASSWORD.", NULL, FIELD(failover.password_file), 0, 0, NULL, FIXED},
  {"wait-for-peers", NULL, OPTION_FLAG, BOTH, 0, NULL, "Create a new cluster only when all --peers have registered with the coordinator and none of them has data. Every node can then run dabbawal-primary, even after losing its data. A node that is not in --peers only joins.", NULL, FIELD(wait_for_peers), 0, 1, NULL, FIXED},
  {"lease-ttl", "lease-ttl-ms", OPTION_TIME, BOTH, 0, "TIME", "The time to live of the primary's lease in etcd. A primary that cannot renew its lease stops acknowledging writes after 80% of this time, unless --on-coordinator-loss keep lets it continue.", NULL, FIELD(failover.lease_ttl_ms), 2000, 600000, NULL, FIXED},
  {"renew-interval", NULL, OPTION_TIME, BOTH, 0, "TIME", "How often a node renews its registration in etcd and, if it is the primary, its lease.", NULL, FIELD(failover.renew_ms), 50, 60000, NULL, FIXED},
  {"poll-interval", NULL, OPTION_TIME, BOTH, 0, "TIME", "How often a node reads the cluster state from etcd. While there is no primary, it reads five times as often.", NULL, FIELD(failover.poll_ms), 20, 60000, NULL, FIXED},
  {"missed-renewals", NULL, OPTION_NUMBER, BOTH, 0, "N", "The number of lease renewals that the primary must miss before followers suspect that it has failed.", NULL, FIELD(failover.missed_renewals), 1, 100, NULL, FIXED},
  {"early-takeover", NULL, OPTION_WORD, BOTH, 0, "YES|NO", "Whether to fail over before the lease expires if the primary has missed its lease renewals and its host refuses connections.", NULL, FIELD(failover.early), 0, 0, yes_words, LIVE},
  {"candidate-wait", NULL, OPTION_TIME, BOTH, 0, "TIME", "During a failover, how long a follower waits for each higher-ranked follower to take over before it tries to become the primary itself.", NULL, FIELD(failover.candidate_wait_ms), 10, 600000, NULL, LIVE},
  {"prefer-region", NULL, OPTION_TEXT, BOTH, 0, "NAME", "During a failover, prefer followers whose --region is NAME over others that are equally up to date and have the same priority.", NULL, FIELD(failover.preferred_region), 0, DW_REGION_BYTES - 1, NULL, FIXED},
  {"failover-max-lag", NULL, OPTION_TIME, BOTH, 0, "TIME", "Do not automatically promote a follower whose data is older than this. 0 means no limit.", NULL, FIELD(failover.max_lag_ms), 0, 365 * OPTION_DAY_MS, NULL, LIVE},
  {"failover-cooldown", NULL, OPTION_TIME, BOTH, 0, "TIME", "The minimum time between two automatic failovers.", NULL, FIELD(failover.cooldown_ms), 0, OPTION_DAY_MS, NULL, LIVE},
  {"max-failovers-per-hour", NULL, OPTION_NUMBER, BOTH, 0, "N", "The maximum number of automatic failovers in one hour. 0 means no limit.", NULL, FIELD(failover.max_per_hour), 0, 16, NULL, LIVE},
  {"on-coordinator-loss", NULL, OPTION_WORD, BOTH, 0, "WHAT", "What the primary does if it cannot reach etcd to renew its lease. With stop, it stops accepting writes. With keep, a primary in sync mode with --ack durable or applied continues as long as enough followers acknowledge each write.", NULL, FIELD(failover.keep), 0, 0, loss_words, FIXED},
  {"auto-rejoin", NULL, OPTION_FLAG, BOTH, 0, NULL, "After a failover, make the old primary follow the new primary automatically. Commits that only the old primary has are moved to files in the diverged subdirectory of its data directory.", NULL, FIELD(auto_rejoin), 0, 1, NULL, FIXED},
  /* Never make this option LIVE: a client could then run commands on the host. */
  {"on-role-change", NULL, OPTION_TEXT, BOTH, 0, "COMMAND", "Run COMMAND with /bin/sh when this node starts, when its promotion starts, completes or fails, and when it stops being the primary. Environment variables such as DABBAWAL_EVENT and DABBAWAL_ROLE describe the event. A failover never waits for the command.", NULL, FIELD(role_hook), 0, 512, NULL, FIXED},
  {"on-role-change-timeout", NULL, OPTION_TIME, BOTH, 0, "TIME", "Kill the --on-role-change command and its process group if it runs longer than this.", NULL, FIELD(role_hook_timeout_ms), 100, 3600000, NULL, FIXED, .usual = 30000},

  {"config", NULL, OPTION_PATH, BOTH, 0, "FILE", "Read options from FILE, which has one `name = value` line for each option, without the leading dashes. Command-line options override the file. SIGHUP reloads the file.", "Process", FIELD(file), 0, 0, NULL, FIXED},
  {"from-env", NULL, OPTION_FLAG, BOTH, 0, NULL, "Also read options from environment variables, such as DABBAWAL_NODE_ID for --node-id. They override the --config file, and command-line options override them.", NULL, FIELD(from_env), 0, 0, NULL, FIXED},
  {"log-level", NULL, OPTION_WORD, BOTH, 0, "LEVEL", "The lowest severity of the messages that are logged.", NULL, FIELD(log_level), 0, 0, level_words, LIVE, .usual = DW_LOG_INFO},
  {"log-file", NULL, OPTION_PATH, BOTH, 0, "FILE", "Write log messages to FILE instead of stderr. SIGHUP reopens the file.", NULL, FIELD(log_file), 0, 0, NULL, FIXED},
  {"audit-keep", NULL, OPTION_SIZE, BOTH, 0, "SIZE", "The total size limit for audit.log in the data directory and its rotated files. Above the limit, the oldest files are deleted. 0 keeps all files.", NULL, FIELD(audit_keep_bytes), 0, OPTION_MAX_BYTES, NULL, FIXED, .usual = 1u << 30},
  {"pid-file", NULL, OPTION_PATH, BOTH, 0, "FILE", "Write the process id to FILE when the node is ready, and remove the file at shutdown.", NULL, FIELD(pid_file), 0, 0, NULL, FIXED},
  {"help", "h", OPTION_FLAG, BOTH, 0, NULL, "Print the list of options and exit.", NULL, FIELD(help), 0, 0, NULL, FIXED},
  {"version", "V", OPTION_FLAG, BOTH, 0, NULL, "Print the version and exit.", NULL, FIELD(version), 0, 0, NULL, FIXED},
};
const size_t option_count = sizeof option_table / sizeof *option_table;
/* clang-format on */
