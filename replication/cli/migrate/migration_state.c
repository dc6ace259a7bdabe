/* See migration_state.h. */
#include "replication/cli/migrate/migration_state.h"

#include <stdlib.h>
#include <string.h>

#include "wal/format.h"

typedef unsigned long long ull;

static const char *const phases[] = {"", "snapshot", "stream", "ended"};

struct state_text migration_state_format(const struct migration_state *s) {
  struct state_text out = {""};
  if (s->phase != PHASE_NONE)
    snprintf(out.text, sizeof out.text, "phase=%s loader=%llu step=%llu run_id=%s replid=%s offset=%llu db=%u%s%s",
             phases[s->phase], (ull)s->loader, (ull)s->step, s->run_id, s->replication_id, (ull)s->offset, s->database,
             *s->feed ? " feed=" : "", s->feed);
  return out;
}

int migration_state_parse(dw_bytes text, struct migration_state *s) {
  struct state_text given = {""};
  char phase[16] = "", loader[24] = "", step[24] = "", offset[24] = "", db[4] = "";
  *s = (struct migration_state){0};
  if (!text.size) return DW_OK;
  if (text.size < sizeof given.text) memcpy(given.text, text.data, text.size);
  (void)sscanf(given.text, "phase=%15s loader=%23s step=%23s run_id=%40s replid=%40s offset=%23s db=%3s feed=%127s",
               phase, loader, step, s->run_id, s->replication_id, offset, db, s->feed);
  for (enum migration_phase p = PHASE_SNAPSHOT; p <= PHASE_ENDED; p++)
    if (strcmp(phase, phases[p]) == 0) s->phase = p;
  s->loader = strtoull(loader, NULL, 10);
  s->step = strtoull(step, NULL, 10);
  s->offset = strtoull(offset, NULL, 10);
  s->database = (unsigned)strtoul(db, NULL, 10) % DATABASES;
  const struct state_text again = migration_state_format(s);
  return strlen(again.text) == text.size && strcmp(again.text, given.text) == 0
             ? DW_OK
             : dw_fail(DW_UNSUPPORTED, "the cluster has a migration that this release of the command cannot read");
}
