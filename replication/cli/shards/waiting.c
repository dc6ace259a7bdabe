/* Shards that have restarted and are waiting for the others. See "The start of a node" in engine/shard/README.md. */
#include <string.h>

#include "replication/cli/shards/shard_command.h"
#include "replication/server/status/status_fields.h"

bool shard_may_be_waiting(const struct deployed_shard *s) {
  cJSON *status = shard_read_status(s);
  const bool waits = !status || field_true(status, "waiting");
  cJSON_Delete(status);
  return waits;
}

/* A waiting shard may be an old cluster, and a restored map may be older than its replacement. Only a shard that serves
 * knows all replacements. */
int shard_check_one_serves(const struct cli_call *c, const struct deployment *d) {
  const struct deployed_shard *waiting = NULL;
  for (const struct deployed_shard *s = d->shards; s < d->shards + d->count; s++) {
    if (!s->is_confirmed) continue;
    if (!shard_may_be_waiting(s)) return EXIT_OK;
    waiting = s;
  }
  if (!waiting) return EXIT_OK;
  return cli_fail(c->name, EXIT_RUNTIME,
                  "shard %s at %s has restarted, and no serving shard can tell whether it was replaced while it was "
                  "down; nothing was changed. If it was, stop it, and name the cluster that has replaced it. If not, "
                  "first run dabbawal shard serve %s --force",
                  waiting->entry.name, waiting->primary, waiting->primary);
}

/* The followers would hear it from their primary, but only if the shards' login works. */
int shard_serve(struct cli_call *c, struct deployment **deployment) {
  struct deployment *d = *deployment;
  struct deployed_shard *s;
  char addresses[DW_LINK_REMOTES_BYTES], one[ADDRESS_BYTES];
  if (shard_find_working(c, d, d->shards[d->named].entry.name, &s)) return EXIT_RUNTIME;
  const bool is_serving = !shard_may_be_waiting(s);
  if (!is_serving && !shard_flag.force)
    return cli_fail(c->name, EXIT_RUNTIME,
                    "if shard %s was replaced or removed while it was down, the writes that it accepts will be lost. "
                    "If you are sure that it was not, give --force",
                    s->entry.name);
  int rc = shard_flag.dry_run ? DW_OK : shard_send(s->primary, WORDS("SERVE"), NULL, 0);
  if (rc == DW_OK)
    puts(is_serving ? "The shard's primary is not waiting." : "The shard stops waiting for the other shards.");
  if (shard_flag.dry_run) return shard_end_dry_run();
  if (rc == DW_OK) rc = shard_read_addresses(s->primary, addresses);
  for (const char *rest = addresses; rc == DW_OK && address_next(&rest, one);)
    if (strcmp(one, s->primary) != 0 && shard_send(one, WORDS("SERVE"), NULL, 0))
      cli_wrong(c->name, "warning: %s", dw_last_error());
  return cli_result(c, rc);
}
