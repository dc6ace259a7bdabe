/* The sizes, times and counts of dw_options. One row gives an option its default and its range check (options.c), its
 * field in struct live_options if it is LIVE, and its daemon flag, which also serves the configuration file, reloads
 * and CONFIG SET. The daemons' table decides where each list appears in --help. The columns are:
 *
 *   field, default, min, max, whether the library checks this range (the daemons always do),
 *   flag, type of its value, placeholder in --help, further fields of the daemons' struct option
 *
 * A LIVE option can change while the engine is open. A FIXED one cannot, and also belongs into `fixed_values` in
 * engine/core/options.c. */
#ifndef DW_ENGINE_SETTINGS_OPTION_TABLE_H
#define DW_ENGINE_SETTINGS_OPTION_TABLE_H

#include "dabbawal.h"
#include "wal/format.h"

#define OPTION_DAY_MS 86400000ull
#define OPTION_MAX_BYTES (1ull << 50)
#define OPTION_SKIP(...) /* as LIVE or FIXED, leaves those rows out */

/* clang-format off */
#define ROLE_OPTIONS(LIVE, FIXED) \
  LIVE(priority, DEFAULT_PRIORITY, 0, 1000000, false, "priority", OPTION_NUMBER, "N", \
    .help = "The failover priority of this node. Among equally up-to-date followers, the one with the highest priority is promoted. A node with priority 0 is never promoted automatically. A priority from dabbawal member set overrides this one.") \
  FIXED(apply_delay_ms, 0, 0, 366 * OPTION_DAY_MS, true, "apply-delay", OPTION_TIME, "TIME", \
    .help = "Run as a delayed follower, which receives the log immediately but waits this long before applying each commit. With a delay, the default --priority of 100 is treated as 0.")

#define QUORUM_OPTIONS(LIVE, FIXED) \
  FIXED(acks, 1, 1, DW_MAX_ACKS, true, "acks", OPTION_NUMBER, "N", \
    .help = "The number of followers that must acknowledge each write in semi-sync and sync mode. Ignored after the first dabbawal member or dabbawal cluster change.")

#define COMMIT_OPTIONS(LIVE, FIXED) \
  LIVE(ack_timeout_ms, 10000, 1, OPTION_DAY_MS, true, "ack-timeout", OPTION_TIME, "MS", \
    .help = "The maximum time that a write waits for acknowledgements from followers. On a follower, it also limits how long a strongly consistent (STRONG) read waits.")

#define STORAGE_OPTIONS(LIVE, FIXED) \
  LIVE(sync_interval_ms, 1000, 1, 3600000, true, "sync-interval", OPTION_TIME, "MS", .group = "Log and storage", \
    .help = "How often the log is synced to disk in the background when --durability is os.") \
  FIXED(segment_bytes, 64u << 20, WAL_MIN_SEGMENT_BYTES, 4ull << 30, true, "segment-bytes", OPTION_SIZE, "SIZE", \
    .help = "The maximum size of one segment file of the write-ahead log.") \
  LIVE(retain_bytes, 1u << 30, 0, OPTION_MAX_BYTES, false, "retain-bytes", OPTION_SIZE, "SIZE", \
    .help = "The maximum amount of write-ahead log to keep for disconnected followers and for archiving.") \
  LIVE(retain_ms, OPTION_DAY_MS, 0, 3650 * OPTION_DAY_MS, false, "retain", OPTION_TIME, "TIME", .alias = "retain-ms", \
    .help = "The maximum time to keep write-ahead log for disconnected followers. The log is deleted earlier if it exceeds --retain-bytes.") \
  FIXED(memory_bytes, 0, 0, OPTION_MAX_BYTES, false, "memory", OPTION_SIZE, "SIZE", \
    .help = "The memory that the process stays within, at least 128MiB. It determines the size of every cache and buffer that is not set explicitly, such as --block-cache, --memtable, --client-memory and --script-memory. 0 sets no limit, and each of them has its own default.") \
  FIXED(block_cache_bytes, 64u << 20, 0, OPTION_MAX_BYTES, false, "block-cache", OPTION_SIZE, "SIZE", \
    .help = "The total size of the read cache, including --record-cache.") \
  FIXED(record_cache_bytes, 0, 0, OPTION_MAX_BYTES, false, "record-cache", OPTION_SIZE, "SIZE", \
    .help = "The part of --block-cache that caches recently read or written keys and values individually. 0 selects half of --block-cache, and 1 disables the record cache.") \
  FIXED(memtable_bytes, 64u << 20, 65536, 16ull << 30, true, "memtable", OPTION_SIZE, "SIZE", \
    .help = "The size of the in-memory buffer that holds recent writes until they are flushed to table files.")

#define UPKEEP_OPTIONS(LIVE, FIXED) \
  LIVE(scrub_bytes_per_s, 4u << 20, 0, 1ull << 40, true, "scrub-rate", OPTION_SIZE, "SIZE", \
    .help = "The number of bytes of write-ahead log that the background corruption check (scrub) reads per second. 0 disables the check.") \
  LIVE(scrub_interval_ms, OPTION_DAY_MS, 1, 3650 * OPTION_DAY_MS, true, "scrub-interval", OPTION_TIME, "TIME", \
    .help = "The time from the start of one background corruption check (scrub) of the log to the start of the next.") \
  LIVE(token_ms, OPTION_DAY_MS, 60000, 3650 * OPTION_DAY_MS, true, "token-retain", OPTION_TIME, "TIME", \
    .help = "How long the node remembers a write's idempotency token. A retry with the same token within this time is not applied again.") \
  LIVE(token_bytes, 64u << 20, 0, OPTION_MAX_BYTES, true, "token-bytes", OPTION_SIZE, "SIZE", \
    .help = "The total size limit for idempotency tokens. Above the limit, the oldest tokens are dropped, but tokens from the last minute are always kept.") \
  LIVE(zstd_level, 1, -5, 19, false, "zstd-level", OPTION_NUMBER, "N", \
    .help = "The zstd compression level for the write-ahead log, from -5 to 19. 0 disables compression.")

#define ARCHIVE_OPTIONS(LIVE, FIXED) \
  FIXED(archive_ms, 5000, 20, 60000, true, "archive-interval", OPTION_TIME, "TIME", \
    .help = "The maximum time that a commit waits before it is uploaded to the archive.")

#define EVICTION_OPTIONS(LIVE, FIXED) \
  FIXED(max_bytes, 0, 0, OPTION_MAX_BYTES, true, "max-bytes", OPTION_SIZE, "SIZE", .group = "Eviction", \
    .help = "Evict keys when the total size of keys and values exceeds SIZE. Evicted keys are permanently deleted. 0 disables eviction.")

#define PEER_OPTIONS(LIVE, FIXED) \
  FIXED(heartbeat_ms, 500, 10, 60000, true, "heartbeat", OPTION_TIME, "MS", .group = "Connections between nodes", \
    .help = "How often nodes exchange heartbeats, and how often a follower measures the age of its data.") \
  LIVE(catch_up_bytes_per_s, 0, 0, 1ull << 40, true, "catch-up-rate", OPTION_SIZE, "SIZE", \
    .help = "The maximum number of bytes per second that this node sends to followers that are catching up or receiving a full copy, in total. It does not apply to followers in the same --region, or to followers that writes are waiting for. 0 means no limit.") \
  FIXED(peer_timeout_ms, 5000, 20, 3600000, false, "peer-timeout", OPTION_TIME, "MS", \
    .help = "Close the connection to another node if nothing has been received from that node for this long.")

#define ENGINE_OPTIONS(LIVE, FIXED) \
  ROLE_OPTIONS(LIVE, FIXED) QUORUM_OPTIONS(LIVE, FIXED) COMMIT_OPTIONS(LIVE, FIXED) STORAGE_OPTIONS(LIVE, FIXED) \
  UPKEEP_OPTIONS(LIVE, FIXED) ARCHIVE_OPTIONS(LIVE, FIXED) EVICTION_OPTIONS(LIVE, FIXED) PEER_OPTIONS(LIVE, FIXED)
/* clang-format on */

#endif
