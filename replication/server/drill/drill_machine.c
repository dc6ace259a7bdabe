/* See drill_machine.h. */
#include "replication/server/drill/drill_machine.h"

#include <string.h>

#define RETRY_MS 500u /* doubles with each attempt */

const char *drill_state_name(enum drill_state state) {
  static const char *const names[] = {"idle", "running", "isolated", "restoring", "ending"};
  return names[state];
}

static void end(struct drill_machine *m, uint64_t now_ms) {
  if (m->state == DRILL_IDLE || m->state == DRILL_ENDING) return;
  m->state = DRILL_ENDING;
  m->deadline_ms = now_ms + DRILL_RETURN_MS;
}

const char *drill_machine_request(struct drill_machine *m, const struct drill_request *r, uint64_t now_ms) {
  if (m->state != DRILL_IDLE && r->id[0] && strcmp(m->id, r->id) != 0) return "another drill is running on this node";
  if (r->state == DRILL_ENDING) {
    end(m, now_ms);
    return NULL;
  }
  /* A delayed ISOLATE must not cut a node off again. */
  if (r->state != DRILL_RUNNING && m->state == DRILL_IDLE) return "this drill is not running on this node";
  if (r->state < m->state) return "this drill is already past that step on this node";
  if (m->state == DRILL_IDLE) {
    *m = (struct drill_machine){.wants_role = r->was_primary};
    memcpy(m->id, r->id, sizeof m->id);
  }
  if (r->state != m->state && r->state != DRILL_ISOLATED) m->deadline_ms = now_ms + r->deadline_ms;
  m->state = r->state;
  return NULL;
}

bool drill_machine_expire(struct drill_machine *m, uint64_t now_ms) {
  if (m->state == DRILL_IDLE || m->state == DRILL_ENDING || now_ms < m->deadline_ms) return false;
  end(m, now_ms);
  return true;
}

static enum drill_action take_role_back(struct drill_machine *m, const struct drill_facts *facts, uint64_t now_ms) {
  if (now_ms < m->retry_ms) return DRILL_WAIT;
  if (m->switchovers == DRILL_TRIES || (m->state == DRILL_ENDING && now_ms >= m->deadline_ms)) {
    m->wants_role = false;
    return DRILL_GIVE_UP;
  }
  if (!facts->can_take_over) return DRILL_WAIT;
  m->switchovers++;
  return DRILL_TAKE_OVER;
}

enum drill_action drill_machine_next(struct drill_machine *m, const struct drill_facts *facts, uint64_t now_ms) {
  if (m->state < DRILL_RESTORING) return DRILL_WAIT;
  if (m->wants_role && !facts->leads) return take_role_back(m, facts, now_ms);
  if (m->state == DRILL_RESTORING) return DRILL_WAIT;
  m->wants_role = false;
  if (!facts->leads || m->deletions == DRILL_TRIES) {
    m->state = DRILL_IDLE;
    return DRILL_FINISHED;
  }
  if (m->deletions && now_ms < m->retry_ms) return DRILL_WAIT;
  m->deletions++;
  return DRILL_DELETE_PROBES;
}

/* A successful switchover also starts a pause, in which the new primary takes the lease. */
void drill_machine_result(struct drill_machine *m, enum drill_action action, bool succeeded, uint64_t now_ms) {
  m->retry_ms = now_ms + (RETRY_MS << (action == DRILL_TAKE_OVER ? m->switchovers : m->deletions));
  if (action == DRILL_DELETE_PROBES && succeeded) m->deletions = DRILL_TRIES;
}
