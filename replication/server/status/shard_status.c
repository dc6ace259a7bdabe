/* See shard_status.h. */
#include "replication/server/status/shard_status.h"

#include "engine/shard/shard.h"
#include "replication/shards/peers.h"

/* @rows sharding */
const struct field_spec shard_fields[] = {
    /* @status sharding.name (string): The name of this node's shard. */
    {FIELD(dw_shard_status, name)},
    /* @status sharding.deployment (string): The id that all shards of the deployment share. */
    {FIELD(dw_shard_status, deployment)},
    /* @status sharding.confirmed (boolean): False while this shard waits for `dabbawal shard confirm`. */
    {FIELD(dw_shard_status, confirmed), METRIC_GAUGE, "shard_confirmed",
     "1 if this shard may serve its slots. It is 0 after a restore, a start from a copy or a forced promotion."},
    /* @status sharding.waiting (boolean): True if this node has restarted, and is waiting for the other shards. */
    {FIELD(dw_shard_status, waiting), METRIC_GAUGE, "shard_waiting",
     "1 if this node has restarted, and is waiting for the other shards."},
    /* @status sharding.replaced (boolean): True if this shard is unconfirmed, and another cluster runs under its name.
     */
    {FIELD(dw_shard_status, replaced)},
    /* @status sharding.removed (boolean): True if this shard has been removed from the deployment. */
    {FIELD(dw_shard_status, removed)},
    {FIELD_AS("shard_count", dw_shard_status, shards), METRIC_GAUGE, "shards",
     "Shards in the deployment, without removed ones."},
    {FIELD(dw_shard_status, reachable_shards), METRIC_GAUGE, "shards_reachable",
     "Shards whose primary this node can reach, including its own."},
    /* @status sharding.served_slots (number): The slots that this shard serves.
     * @status sharding.importing_slots (number): The slots that it is copying from another shard.
     * @status sharding.retained_slots (number): The slots that it has given away, and whose keys it keeps until the
     *   new owner has archived them.
     * @status sharding.garbage_slots (number): The slots whose keys it is deleting. */
    {FIELD(dw_shard_status, served_slots)},
    {FIELD(dw_shard_status, importing_slots)},
    {FIELD(dw_shard_status, retained_slots)},
    {FIELD(dw_shard_status, garbage_slots)},
    {FIELD(dw_shard_status, planned_slots), METRIC_GAUGE, "shard_planned_slots",
     "Slots that are to move to this shard."},
    {FIELD(dw_shard_status, unserved_slots), METRIC_GAUGE, "shard_unserved_slots",
     "Slots that no shard has served for some seconds. Those of unreachable shards do not count."},
    {0}};

/* @rows sharding.move */
const struct field_spec shard_move_fields[] = {
    /* @status sharding.move.stage (string): `idle`, `snapshot`, `catching-up`, `hand-over` or `cleaning`.
     * @status sharding.move.source (string): The shard from which slots are being copied, or empty.
     * @status sharding.move.error (string): The reason why the plan makes no progress, or empty.
     * @status sharding.move.keys (number): The keys that the current attempt has copied.
     * @status sharding.move.bytes (number): The bytes that the current attempt has copied.
     * @status sharding.move.bytes_per_s (number): The rate limit of the plan, or 0.
     * @status sharding.move.last_hold_us (number): The time for which the last hand-over has held writes. */
    {FIELD_AS("stage", dw_shard_status, move_stage)},
    {FIELD_AS("source", dw_shard_status, move_source)},
    {FIELD_AS("error", dw_shard_status, move_error)},
    {FIELD_AS("keys", dw_shard_status, move_keys)},
    {FIELD_AS("bytes", dw_shard_status, move_bytes)},
    {FIELD_AS("bytes_per_s", dw_shard_status, move_bytes_per_s)},
    {FIELD(dw_shard_status, last_hold_us)},
    {FIELD_AS("source_keys", dw_shard_status, move_source_keys), METRIC_GAUGE, "shard_move_scanned_keys",
     "Keys of the source that the snapshot of the current move has looked at."},
    {FIELD_AS("source_keys_total", dw_shard_status, move_source_keys_total), METRIC_GAUGE, "shard_move_source_keys",
     "Estimated number of all keys of the current move's source, or 0."},
    {FIELD_AS("lag_commits", dw_shard_status, move_lag_commits), METRIC_GAUGE, "shard_move_lag_commits",
     "Commits of the source that the current move has not read."},
    {FIELD_AS("stalled_ms", dw_shard_status, move_stalled_ms), METRIC_SECONDS, "shard_move_stalled_seconds",
     "Time since the planned moves last made progress, or 0."},
    {FIELD(dw_shard_status, moves), METRIC_COUNTER, "shard_moves_total", "Moves that this node has completed."},
    {FIELD(dw_shard_status, failed_attempts), METRIC_COUNTER, "shard_move_failures_total",
     "Attempts to move slots that this node has given up."},
    {FIELD(dw_shard_status, copied_keys), METRIC_COUNTER, "shard_copied_keys_total",
     "Keys that this node has copied from other shards."},
    {FIELD(dw_shard_status, copied_bytes), METRIC_COUNTER, "shard_copied_bytes_total",
     "Bytes that this node has copied from other shards."},
    {FIELD(dw_shard_status, deleted_keys), METRIC_COUNTER, "shard_deleted_keys_total",
     "Keys that this node has deleted after moves and failed attempts."},
    {0}};

/* @rows sharding.shards[] */
const struct field_spec shard_peer_fields[] = {
    /* @status sharding.shards[].name (string): The shard's name.
     * @status sharding.shards[].own (boolean): True for the shard of this node.
     * @status sharding.shards[].removed (boolean): True if the shard has been removed.
     * @status sharding.shards[].confirmed (boolean): False if the shard waits for `dabbawal shard confirm`.
     * @status sharding.shards[].awaited (boolean): True if this node is waiting, and lacks the shard's answer.
     * @status sharding.shards[].primary (string): The Redis address of its last known primary.
     * @status sharding.shards[].epoch (number): The epoch of that primary, or 0 until it has answered.
     * @status sharding.shards[].followers (number): Its connected followers that serve reads.
     * @status sharding.shards[].error (string): The reason why it is not reachable, or empty.
     * @status sharding.shards[].unreachable_ms (number): The time for which it has been unreachable, or 0.
     * @status sharding.shards[].retained_slots (number): Its slots whose old keys this node's shard still keeps.
     * @status sharding.shards[].unarchived_ms (number): The time for which its archive has lacked the slots that it
     *   has gained, or 0. */
    {FIELD(dw_shard, name)},
    {FIELD(dw_shard, own)},
    {FIELD(dw_shard, removed)},
    {FIELD(dw_shard, confirmed)},
    {FIELD(dw_shard, awaited)},
    {FIELD(dw_shard, primary)},
    {FIELD(dw_shard, epoch)},
    {FIELD(dw_shard, followers)},
    {FIELD(dw_shard, error)},
    {FIELD(dw_shard, unreachable_ms)},
    {FIELD(dw_shard, retained_slots)},
    {FIELD(dw_shard, unarchived_ms)},
    /* @status sharding.shards[].reachable (boolean): True if this node can reach its primary. */
    {FIELD(dw_shard, reachable), METRIC_GAUGE, "shard_peer_reachable", "1 if this node can reach the shard's primary."},
    {FIELD(dw_shard, slots), METRIC_GAUGE, "shard_peer_slots", "Slots that the shard owns, according to this node."},
    {0}};

int shard_status_get(dw_engine *e, struct shard_status *out) {
  out->count = 0;
  if (!shard_in_use(e)) return DW_OK;
  out->excess_slots = shard_peers_excess_slots(e);
  out->last_gain_lsn = shard_last_gain(e);
  const int rc = dw_shard_status_get(e, &out->own);
  return rc == DW_OK ? dw_shard_list(e, out->at, DW_MAX_SHARDS, &out->count) : rc == DW_NOT_FOUND ? DW_OK : rc;
}

/* @status sharding.shards[].primary_node (string or null): The node id of its last known primary.
 * @status sharding.shards[].differences (array): The settings that differ from this node's. Passwords are not
 *   compared.
 * @status sharding.shards[].differences[] (string): `users`, `policies`, `residency` or `functions`. */
static bool add_shard(cJSON *list, const dw_shard *s) {
  cJSON *o = json_append_object(list);
  if (!json_fields(o, shard_peer_fields, s) || !json_id_or_null(o, "primary_node", s->primary_node)) return false;
  cJSON *differences = cJSON_AddArrayToObject(o, "differences");
  for (unsigned i = 0; differences && i < SHARD_DIGESTS; i++)
    if (s->differences >> i & 1 && !cJSON_AddItemToArray(differences, cJSON_CreateString(shard_digest_names[i])))
      return false;
  return differences != NULL;
}

/* @status sharding.excess_slots (number): The served slots beyond 16,384. Only primaries count them.
 * @status sharding.last_gain_lsn (number): The LSN at which this shard has last received slots, or 0.
 * @status sharding.move (object): The moves to this shard. Only the primary carries them out.
 * @status sharding.shards (array): All shards, as this node sees them. */
bool shard_status_json_fill(cJSON *o, const struct shard_status *s) {
  if (!json_fields(o, shard_fields, &s->own) || !json_u64(o, "excess_slots", s->excess_slots) ||
      !json_u64(o, "last_gain_lsn", s->last_gain_lsn) ||
      !json_fields(cJSON_AddObjectToObject(o, "move"), shard_move_fields, &s->own))
    return false;
  cJSON *list = cJSON_AddArrayToObject(o, "shards");
  for (size_t i = 0; list && i < s->count; i++)
    if (!add_shard(list, &s->at[i])) return false;
  return list != NULL;
}

/* @status sharding (object or null): The state of [sharding](docs/guides/sharding.md), or null if the cluster is not a
 *   shard. `DW.SHARD STATUS` returns the same object. */
bool shard_status_json(cJSON *status, const struct shard_status *s) {
  return s->count ? shard_status_json_fill(cJSON_AddObjectToObject(status, "sharding"), s)
                  : json_null(status, "sharding");
}
