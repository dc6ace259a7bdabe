/* See config_merge.h. */
#include "replication/server/config/config_merge.h"

#include <ctype.h>
#include <string.h>

#include "engine/core/live_options.h"
#include "wal/base/status.h"

#define WORD_BYTES 64 /* buffer size for an option name or a live option's value */

static size_t index_of(const struct option *o) {
  return (size_t)(o - option_table);
}

static const struct option *named(const char *name) {
  return &option_table[option_find(name, strlen(name))];
}

static bool may_become(const struct config_merge *m, const struct option *o, uint64_t v) {
  return o->live && (strcmp(o->name, "mode") != 0 || live_options_allow_mode(m->start->engine.mode, (dw_mode)v));
}

static bool follows_next(const struct config_merge *m, const struct option *o) {
  return o->live && may_become(m, o, option_number(m->next, o));
}

bool merge_has(const struct config_merge *m, const struct option *o) {
  return (o->kinds & m->kind) && option_is_setting(o);
}

const char *merge_override(const struct config_merge *m, const struct option *o) {
  return m->override ? m->override(m->arg, o->name) : NULL;
}

bool merge_needs_restart(const struct config_merge *m, const struct option *o) {
  return merge_has(m, o) && !follows_next(m, o) && !option_same(m->start, m->next, o);
}

void merge_now(const struct config_merge *m, struct config *now) {
  *now = *m->start;
  for (size_t k = 0; k < option_count; k++) {
    const struct option *o = &option_table[k];
    if (follows_next(m, o)) option_store(now, o, option_number(m->next, o));
    if (option_same(now, m->next, o)) now->origin[k] = m->next->origin[k]; /* its line number may have changed */
    if (!m->is_set[k]) continue;
    option_store(now, o, m->set[k]);
    now->origin[k] = (struct config_origin){.source = FROM_SET};
  }
}

/* ---- by command ---------------------------------------------------------------------------------- */

/* Copies printable ASCII, optionally in lower case because Redis ignores case. Returns false if the input is too
 * long or not printable. */
static bool word_of(const void *bytes, size_t n, bool lower, char out[WORD_BYTES]) {
  const unsigned char *p = bytes;
  if (n >= WORD_BYTES) return false;
  for (size_t i = 0; i < n; i++) {
    if (p[i] < ' ' || p[i] > '~') return false;
    out[i] = (char)(lower ? tolower(p[i]) : p[i]);
  }
  out[n] = 0;
  return true;
}

static int refuse_name(const struct config_merge *m, char *name) {
  name[strcspn(name, " =")] = 0; /* do not echo a value that follows the name */
  for (const struct option *o = option_table; o < option_table + option_count; o++)
    if (merge_has(m, o) && close_spelling(name, o->name))
      return dw_fail(DW_INVALID, "nothing was changed: there is no setting '%s': did you mean %s?", name, o->name);
  return dw_fail(DW_INVALID, "nothing was changed: %s has no setting '%s'", config_program(m->kind), name);
}

static int refuse_value(const struct config_merge *m, const struct option *o, uint64_t v) {
  if (!may_become(m, o, v))
    return dw_fail(DW_INVALID, "nothing was changed: this node was started in async mode, in which failover does not "
                               "protect acknowledged writes; to use another mode, restart all nodes with that mode");
  if (o == named("max-clients") && m->client_limit && v > m->client_limit)
    return dw_fail(
        DW_INVALID,
        "nothing was changed: max-clients is too high; the open file limit (ulimit -n) allows at most %u clients",
        m->client_limit);
  return DW_OK;
}

static int change_one(struct config_merge *m, const struct config_change *c, bool *seen, struct buf *warnings) {
  char name[WORD_BYTES], text[WORD_BYTES];
  if (!word_of(c->name, c->name_n, true, name))
    return dw_fail(DW_INVALID, "nothing was changed: the setting name is too long or contains invalid characters");
  const size_t k = option_find(name, strlen(name));
  if (k == option_count || !merge_has(m, &option_table[k])) return refuse_name(m, name);
  const struct option *o = &option_table[k];
  if (seen[k]) return dw_fail(DW_INVALID, "nothing was changed: the setting %s is given twice", o->name);
  seen[k] = true;
  m->is_set[k] = c->value != NULL;
  if (!c->value) return DW_OK;
  const char *command = merge_override(m, o);
  if (command)
    return dw_fail(DW_INVALID, "nothing was changed: the cluster's membership record overrides %s; run '%s' instead",
                   o->name, command);
  if (!o->live)
    return dw_fail(DW_INVALID,
                   "nothing was changed: %s needs a restart; change it in the configuration file or on the command "
                   "line, then restart the node",
                   o->name);
  if ((!c->value_n && o->type != OPTION_EVENTS) ||
      !word_of(c->value, c->value_n, o->type == OPTION_WORD || o->type == OPTION_FLAG, text))
    return dw_fail(DW_INVALID,
                   "nothing was changed: the value for %s is empty, too long or contains invalid characters", o->name);
  const int rc = config_value(m->kind, name, text, &m->set[k], warnings);
  if (rc != DW_INVALID) return rc ? rc : refuse_value(m, o, m->set[k]);
  const struct dw_message why = dw_error_keep();
  return dw_fail(rc, "nothing was changed: %s", why.text);
}

int merge_change(struct config_merge *m, const struct config_change *changes, size_t count, struct buf *warnings) {
  struct config_merge after = *m;
  bool seen[OPTIONS_MAX] = {0};
  for (size_t i = 0; i < count; i++) {
    const int rc = change_one(&after, &changes[i], seen, warnings);
    if (rc) return rc;
  }
  *m = after;
  return DW_OK;
}

/* ---- by reload ----------------------------------------------------------------------------------- */

int merge_reload(struct config_merge *m, const struct config *next) {
  /* async is the default and the weakest mode. A deleted line or a half-written file must not select it. */
  if (next->origin[index_of(named("mode"))].source == FROM_DEFAULT && m->next->engine.mode != DW_ASYNC &&
      m->start->engine.mode != DW_ASYNC)
    return dw_fail(DW_INVALID, "the configuration file no longer sets `mode`, so writes would stop waiting for "
                               "followers; if you intend that, add `mode = async` to the file");
  m->next = next;
  for (size_t k = 0; k < option_count; k++)
    if (m->is_set[k] && next->origin[k].source != FROM_DEFAULT && m->set[k] == option_number(next, &option_table[k]))
      m->is_set[k] = false;
  return DW_OK;
}
