/* See read_policy.h. */
#include "replication/router/read_policy.h"

#include "replication/server/resp/protocol/reply.h"

#define POLICY_FIELDS 5u /* kind, name, level, staleness, staleness under overload */

static struct read_level stricter(struct read_level a, struct read_level b) {
  if (a.kind > b.kind) return stricter(b, a);
  if (a.kind == b.kind) return (a.kind == READ_BOUNDED) == (a.value < b.value) ? a : b;
  /* Neither of these two implies the other. */
  return a.kind == READ_BOUNDED && b.kind == READ_SESSION ? (struct read_level){READ_STRONG, 0} : b;
}

static bool add_policy(struct read_policies *p, const struct resp_reader *r, size_t first) {
  const uint8_t *argv[POLICY_FIELDS];
  size_t argl[POLICY_FIELDS];
  const struct cmd row = {POLICY_FIELDS, argv, argl};
  for (size_t i = 0; i < POLICY_FIELDS; i++) argv[i] = resp_reader_element(r, first + i, &argl[i]);
  struct read_level level = {READ_STRONG, 0};
  long long ms;
  if (cmd_is(&row, 2, "eventual")) level.kind = READ_EVENTUAL;
  if (cmd_is(&row, 2, "session")) level.kind = READ_SESSION;
  if (cmd_is(&row, 2, "bounded") && cmd_int(&row, 3, &ms) && ms >= 0)
    level = (struct read_level){READ_BOUNDED, (uint64_t)ms};
  struct policy_levels levels = {{level, level}};
  if (cmd_int(&row, 4, &ms) && ms > 0) levels.at[true] = (struct read_level){READ_BOUNDED, (uint64_t)ms};
  if (cmd_is(&row, 0, "user")) {
    p->user = levels;
    p->has_user = true;
    return true;
  }
  for (size_t i = 0; i < 2; i++) p->strictest.at[i] = stricter(p->strictest.at[i], levels.at[i]);
  p->bytes += argl[1] + 96;
  return prefix_table_add(&p->prefixes, argv[1], argl[1], &levels, sizeof levels) == DW_OK;
}

bool read_policies_load(struct read_policies *p, const uint8_t *reply, size_t n) {
  read_policies_free(p);
  struct resp_reader r = {.text_max = n};
  size_t used;
  bool complete = false;
  bool ok = resp_reader_feed(&r, reply, n, &used, &complete) == DW_OK && complete && r.kind == '*' &&
            resp_reader_elements(&r) % POLICY_FIELDS == 0;
  for (size_t i = 0; ok && i < resp_reader_elements(&r); i += POLICY_FIELDS) ok = add_policy(p, &r, i);
  resp_reader_free(&r);
  if (!ok) p->user = (struct policy_levels){{{READ_STRONG, 0}, {READ_STRONG, 0}}};
  p->has_user |= !ok;
  return ok;
}

void read_policies_free(struct read_policies *p) {
  prefix_table_free(&p->prefixes);
  *p = (struct read_policies){0};
}

static struct read_level level_of(const struct read_policies *p, const struct cmd *cmd, const struct cmd_spec *spec,
                                  bool overloaded) {
  struct read_level level = p->has_user ? p->user.at[overloaded] : (struct read_level){READ_EVENTUAL, 0};
  const struct read_level otherwise = p->has_user ? level : (struct read_level){READ_SESSION, LATEST_LSN};
  if (!p->prefixes.count) return otherwise;
  const struct key_range keys = command_keys(cmd, spec, NULL);
  if (keys.first >= keys.end || spec->flags & CMD_SCRIPT || spec->rights & SORT_PATTERNS)
    return stricter(otherwise, p->strictest.at[overloaded]); /* it may read any key */
  for (size_t i = keys.first; i < keys.end; i = key_next(keys, i)) {
    const struct prefix_entry *e = prefix_table_match(&p->prefixes, cmd->argv[i], cmd->argl[i]);
    level = stricter(level, e ? ((const struct policy_levels *)e->value)->at[overloaded] : otherwise);
  }
  return level;
}

struct read_level read_policies_level(const struct read_policies *p, const struct cmd *cmd, const struct cmd_spec *spec,
                                      bool overloaded, bool *weakened) {
  const struct read_level usual = level_of(p, cmd, spec, false);
  const struct read_level weaker = overloaded ? level_of(p, cmd, spec, true) : usual;
  *weakened = weaker.kind == READ_BOUNDED && (usual.kind != READ_BOUNDED || usual.value != weaker.value);
  return *weakened ? weaker : usual;
}
