/* See node_fields.h. */
#include "replication/server/status/node_fields.h"

#include "engine/encryption/key_usage.h"
#include "replication/health/forecast.h"

/* @rows . */
const struct field_spec format_fields[] = {
    {FIELD(dw_status, format), METRIC_GAUGE, "format", "On-disk format version of this node's log and store."},
    {FIELD(dw_status, format_reads), METRIC_GAUGE, "format_reads",
     "Newest on-disk format version that this node can read."},
    /* @status features (string): The enabled [features](docs/operations/deploy/upgrading.md#format-3-and-features),
     *   separated by `, `. Empty before format 3. */
    {FIELD(dw_status, features)},
    {0}};

/* @rows . */
const struct field_spec degraded_fields[] = {
    /* @status degraded (boolean): True while a `semi-sync` primary confirms writes without waiting for followers. */
    {FIELD(dw_status, degraded), METRIC_GAUGE, "degraded",
     "1 while semi-sync mode has fallen back to async, so writes do not wait for followers."},
    {FIELD(dw_status, degraded_commits), METRIC_COUNTER, "degraded_commits_total",
     "Commits in semi-sync mode that succeeded without the required follower acknowledgements."},
    {FIELD(dw_status, degraded_count), METRIC_COUNTER, "degradations_total",
     "Number of times that semi-sync mode fell back to async."},
    {0}};

/* @rows . */
const struct field_spec lsn_fields[] = {
    {FIELD(dw_status, written_lsn), METRIC_GAUGE, "written_lsn",
     "Last log sequence number (LSN) written to this node's log."},
    {FIELD(dw_status, durable_lsn), METRIC_GAUGE, "durable_lsn",
     "Last LSN in this node's log that has been synced to disk."},
    {FIELD(dw_status, commit_lsn), METRIC_GAUGE, "commit_lsn", "Last committed LSN that this node knows of."},
    {FIELD(dw_status, applied_lsn), METRIC_GAUGE, "applied_lsn", "Last LSN that is visible to reads on this node."},
    {FIELD(dw_status, persisted_lsn), METRIC_GAUGE, "persisted_lsn",
     "Last LSN that has been flushed to the store's table files. Crash recovery replays the log from this point."},
    {FIELD(dw_status, oldest_lsn), METRIC_GAUGE, "oldest_lsn", "First LSN that the log still holds; 0 if it is empty."},
    /* @status staleness_ms (number or null): An upper bound on how far this node's data is out of date. */
    {FIELD(dw_status, staleness_ms), METRIC_SECONDS, "staleness_seconds",
     "Upper bound on how far this node's data is behind the primary. +Inf if unknown.", .null_if_unknown = true},
    {0}};

/* @rows . */
const struct field_spec log_fields[] = {
    /* @status commits (number): The number of commits that were made on this node. */
    {FIELD(dw_status, commits), METRIC_COUNTER, "commits_total", "Commits since the node started."},
    {FIELD(dw_status, raw_bytes), METRIC_COUNTER, "log_raw_bytes_total",
     "Bytes of commits appended to the log, before compression."},
    {FIELD(dw_status, stored_bytes), METRIC_COUNTER, "log_stored_bytes_total",
     "Bytes of commits appended to the log, after compression, as stored and sent to followers."},
    {FIELD(dw_status, syncs), METRIC_COUNTER, "log_syncs_total", "Syncs of the log to disk."},
    {FIELD(dw_status, log_bytes), METRIC_GAUGE, "log_size_bytes", "Total size of the write-ahead log files in use."},
    {0}};

/* @rows . */
const struct field_spec record_cache_fields[] = {
    /* @status record_cache_hits (number): The number of reads that the [record
     *   cache](docs/monitoring/health.md#record-cache-hit-rate) answered. This includes keys that it knew to be
     *   absent. */
    {FIELD(dw_status, record_cache_hits), METRIC_COUNTER, "record_cache_hits_total",
     "Key reads served from the record cache, which holds recently read or written keys and values."},
    /* @status record_cache_misses (number): The number of reads that missed the record cache and went to the store's
     *   files. A read from the write buffer is neither a hit nor a miss. */
    {FIELD(dw_status, record_cache_misses), METRIC_COUNTER, "record_cache_misses_total",
     "Key reads that missed the record cache and were looked up in the store's table files."},
    {FIELD(dw_status, record_cache_bytes), METRIC_GAUGE, "record_cache_bytes",
     "Memory used by the record cache, which holds recently read or written keys and values."},
    {0}};

/* @rows . */
const struct field_spec token_fields[] = {
    {FIELD(dw_status, tokens), METRIC_GAUGE, "tokens", "Number of idempotency tokens stored to detect retried writes."},
    {FIELD(dw_status, token_reach_ms), METRIC_SECONDS, "token_reach_seconds",
     "Maximum age of an idempotency token for which the node can still tell whether its write was already applied."},
    {0}};

/* @rows . */
const struct field_spec expiry_fields[] = {
    {FIELD(dw_status, expired_keys), METRIC_COUNTER, "expired_keys_total", "Keys deleted because their TTL expired."},
    {FIELD(dw_status, evicted_keys), METRIC_COUNTER, "evicted_keys_total", "Keys evicted to stay within --max-bytes."},
    {FIELD(dw_status, measured_bytes), METRIC_GAUGE, "measured_bytes",
     "Total size of the keys and values that count towards --max-bytes, as last measured."},
    {0}};

/* @rows . */
const struct field_spec catch_up_fields[] = {
    {FIELD(dw_status, bootstraps), METRIC_COUNTER, "bootstraps_total",
     "Full copies of the database (checkpoints) that this node has sent to followers or installed as a follower."},
    {FIELD(dw_status, catch_up_bytes_per_s), METRIC_GAUGE, "catch_up_limit_bytes_per_second",
     "The limit on what this node sends for catch-up and checkpoints (--catch-up-rate). 0 if there is none."},
    {FIELD(dw_status, catch_up_sent_bytes), METRIC_COUNTER, "catch_up_sent_bytes_total",
     "Bytes of log and checkpoints that this node has sent under the limit on catch-up."},
    {FIELD(dw_status, catch_up_limited), METRIC_GAUGE, "catch_up_limited_followers",
     "Number of followers that the limit on catch-up is slowing down."},
    {0}};

/* @rows . */
const struct field_spec damage_fields[] = {
    {FIELD(dw_status, damage_found), METRIC_COUNTER, "log_damage_found_total", "Damaged log segments found."},
    {FIELD(dw_status, damage_repaired), METRIC_COUNTER, "log_damage_repaired_total",
     "Damaged log segments repaired from peers."},
    {FIELD(dw_status, damage_now), METRIC_GAUGE, "log_damaged_segments",
     "Log segments known to be damaged and not repaired."},
    {FIELD(dw_status, repaired_blocks), METRIC_COUNTER, "log_repaired_blocks_total",
     "Damaged log blocks that were replaced with intact copies from other nodes."},
    {0}};

/* @rows . */
const struct field_spec diverged_fields[] = {
    /* @status diverged_files (number): The number of files in the `diverged` subdirectory of the data directory,
     *   where the node saves its commits that a new primary lacks. */
    {FIELD(dw_status, diverged_files), METRIC_GAUGE, "diverged_files",
     "Number of files holding commits that were removed from this node's log because the new primary did not have "
     "them."},
    {FIELD(dw_status, diverged_commits), METRIC_GAUGE, "diverged_commits",
     "Number of commits that were moved from this node's log to files because the new primary did not have them."},
    {0}};

/* @rows . */
const struct field_spec bootstrap_fields[] = {
    {FIELD(dw_status, bootstrap_bytes), METRIC_GAUGE, "bootstrap_received_bytes",
     "Bytes downloaded for the last full copy of the database (checkpoint) that this follower installed."},
    {FIELD(dw_status, bootstrap_reused_bytes), METRIC_GAUGE, "bootstrap_reused_bytes",
     "Bytes of the last full copy of the database (checkpoint) that were reused from local files instead of "
     "downloaded."},
    {0}};

/* @rows archive */
const struct field_spec archive_fields[] = {
    {FIELD(dw_status, archived_lsn), METRIC_GAUGE, "archived_lsn", "Last LSN that this node knows to be archived."},
    /* @status archive.age_ms (number or null): The age of the newest archived commit. */
    {FIELD_AS("age_ms", dw_status, archive_age_ms), METRIC_SECONDS, "archive_age_seconds",
     "Age of the newest archived commit; +Inf if there is none.", .null_if_unknown = true},
    {FIELD_AS("waiting_ms", dw_status, archive_lag_ms), METRIC_SECONDS, "archive_waiting_seconds",
     "How long the oldest commit that is not archived yet has been waiting."},
    {FIELD_AS("headroom_bytes", dw_status, archive_headroom_bytes), METRIC_GAUGE, "archive_headroom_bytes",
     "Bytes that can still be written before log that is not archived yet is deleted, leaving a gap in the archive."},
    /* @status archive.headroom_ms (number or null): The time until `headroom_bytes` is used up at the recent write
     *   rate, or null if nothing was written. */
    {FIELD_AS("headroom_ms", dw_status, archive_headroom_ms), METRIC_SECONDS, "archive_headroom_seconds",
     "Estimated time, at the recent write rate, until log that is not archived yet is deleted if archiving makes no "
     "progress.",
     .null_if_unknown = true},
    /* @status archive.gaps (number): The number of gaps (ranges of missing commits) in the last two days of the
     *   archive. It includes missing objects, and a gap that is forming now. */
    {FIELD_AS("gaps", dw_status, archive_gaps), METRIC_GAUGE, "archive_gaps",
     "Number of ranges of commits that are missing from the last two days of the archive."},
    /* @status archive.gap (string): The reason why the newest commits cannot be restored. */
    {FIELD_AS("gap", dw_status, archive_gap)},
    /* @status archive.last_error (string): The most recent archiving error. */
    {FIELD_AS("last_error", dw_status, archive_error)},
    /* @status archive.loss (string): A description of the objects that were deleted from the archive by something
     *   other than the retention policy. */
    {FIELD_AS("loss", dw_status, archive_loss)},
    /* @status archive.maintenance_error (string): The reason why checking the archive, merging its objects or making
     *   a base backup keeps failing. */
    {FIELD_AS("maintenance_error", dw_status, archive_maintenance_error)},
    {0}};

/* @rows delay */
const struct field_spec delay_fields[] = {
    /* @status delay.applied_time_ms (number): The timestamp of the last applied commit, in milliseconds since the
     *   Unix epoch. */
    {FIELD(dw_status, applied_time_ms), METRIC_SECONDS, "applied_time_seconds",
     "Unix timestamp of the last commit that this delayed follower has applied."},
    {FIELD_AS("short_ms", dw_status, delay_short_ms), METRIC_SECONDS, "apply_delay_short_seconds",
     "Amount by which this follower's actual delay is shorter than --apply-delay, for example after it installed a "
     "full copy of the database."},
    /* @status delay.primary_heard_ms (number or null): The time since a primary last responded, or null if no
     *   primary has responded. */
    {FIELD(dw_status, primary_heard_ms), METRIC_SECONDS, "primary_heard_seconds",
     "Time since this delayed follower last received a reply from a primary. +Inf if it never has.",
     .null_if_unknown = true},
    {0}};

/* @rows followers[] */
const struct field_spec follower_fields[] = {
    {FIELD(dw_follower_status, received_lsn), METRIC_GAUGE, "follower_received_lsn",
     "Last LSN that the follower has received."},
    {FIELD(dw_follower_status, durable_lsn), METRIC_GAUGE, "follower_durable_lsn",
     "Last LSN that the follower has synced to disk."},
    {FIELD(dw_follower_status, applied_lsn), METRIC_GAUGE, "follower_applied_lsn",
     "Last LSN that is visible to reads on the follower."},
    {FIELD(dw_follower_status, lag_lsns), METRIC_GAUGE, "follower_lag_lsns",
     "Number of commits (LSNs) in this node's log that the follower has not applied."},
    {FIELD(dw_follower_status, lag_bytes), METRIC_GAUGE, "follower_lag_bytes",
     "Log bytes not yet sent to the follower."},
    /* @status followers[].lag_ms (number): The age of the oldest commit that the follower has not applied. Under
     *   steady writes, it advances in steps of 10 seconds after the first minute, and stops at about 85 minutes. */
    {FIELD(dw_follower_status, lag_ms), METRIC_SECONDS, "follower_lag_seconds",
     "Age of the oldest commit that the follower has not applied."},
    /* @status followers[].staleness_ms (number or null): The `staleness_ms` value that the follower reports for
     *   itself. */
    {FIELD(dw_follower_status, staleness_ms), METRIC_SECONDS, "follower_staleness_seconds",
     "Upper bound on how far the follower's data is behind the primary, as the follower last reported. +Inf if "
     "unknown.",
     .null_if_unknown = true},
    {0}};

/* @rows . */
const struct field_spec encryption_fields[] = {
    /* @status log_has_plain_data (boolean): True if the log is encrypted now, but it or a file of diverged writes
     *   still holds plain user data from before that. */
    {FIELD(struct encryption_progress, log_has_plain_data)},
    {FIELD(struct encryption_progress, store_plain_bytes), METRIC_GAUGE, "store_plain_bytes",
     "Bytes of store files that an encrypted node has yet to encrypt."},
    {FIELD(struct encryption_progress, store_old_key_bytes), METRIC_GAUGE, "store_old_key_bytes",
     "Bytes of store files that still use an earlier data key."},
    {0}};

/* @rows disk */
const struct field_spec disk_fields[] = {
    {FIELD(struct disk_usage_report, total_bytes), METRIC_GAUGE, "disk_size_bytes",
     "Size of the file system that contains the data directory."},
    {FIELD(struct disk_usage_report, free_bytes), METRIC_GAUGE, "disk_free_bytes",
     "Free space on the file system that contains the data directory."},
    /* @status disk.left_bytes (number): The space that remains until the node rejects writes. It is `free_bytes`
     *   plus `log_absent_bytes`, minus a reserve for the store of at most one memtable. */
    {FIELD(struct disk_usage_report, left_bytes), METRIC_GAUGE, "disk_left_bytes",
     "Disk space left until writes are refused: free space, plus write-ahead log "
     "files that can be deleted, minus the space reserved for the store."},
    {FIELD(struct disk_usage_report, rewrite_lacks_bytes), METRIC_GAUGE, "disk_rewrite_lacks_bytes",
     "Additional free space that a background rewrite of data files is waiting for, or 0."},
    /* @status disk.store_bytes (number): The size of the store's files. */
    {FIELD(struct disk_usage_report, store_bytes)},
    /* @status disk.log_replay_bytes (number): The size of the part of the log whose commits are not yet in the
     *   store's files. */
    {FIELD_AS("log_replay_bytes", struct disk_usage_report, replay_bytes)},
    /* @status disk.log_connected_bytes (number): The size of the log that is retained for connected, lagging
     *   followers. The node deletes it only when the disk is full. */
    {FIELD_AS("log_connected_bytes", struct disk_usage_report, connected_bytes)},
    /* @status disk.log_absent_bytes (number): The size of the log that is retained for disconnected followers and
     *   the archive. The node deletes this part of the log when it needs the space. */
    {FIELD_AS("log_absent_bytes", struct disk_usage_report, absent_bytes)},
    {0}};
