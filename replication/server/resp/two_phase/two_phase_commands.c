/* The table of the two-phase commit commands, and those of them that run on a worker: DW.PREPARED and DW.FORCE. */
#include <stdio.h>

#include "engine/commit/write_user.h"
#include "engine/prepared/record.h"
#include "replication/server/resp/commands/txn.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/links/merge_work.h"
#include "replication/server/resp/two_phase/two_phase_job.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

#define LISTED_KEYS 8u
#define LISTED_KEY_BYTES ((size_t)256)
#define ENOUGH (-1) /* ends a walk early */

static int parse_id(const struct merge_call *m, size_t i, dw_token *id) {
  if (token_parse(&m->cmd, i, id)) return DW_OK;
  return dw_fail(DW_INVALID, "the transaction's id must be a version 7 UUID");
}

/* ---- DW.PREPARED ----------------------------------------------------------------------------------- */

struct listing {
  struct merge_call *m;
  bool all_owners;
  struct buf keys; /* of the current entry */
  size_t key_count;
};

static bool may_list(const struct listing *l, const dw_prepared *p) {
  return l->all_owners || p->user_id == write_user_of_thread;
}

static bool may_see(const struct merge_call *m, const dw_lock *lock) {
  return !m->user || (!lock->is_range && user_may_key(m->user, PERM_READ, lock->key.data, lock->key.size));
}

static int add_key(void *listing, const dw_lock *lock) {
  struct listing *l = listing;
  if (lock->is_range || !may_see(l->m, lock)) return DW_OK;
  resp_bulk(&l->keys, lock->key.data, least(lock->key.size, LISTED_KEY_BYTES));
  return ++l->key_count < LISTED_KEYS ? DW_OK : ENOUGH;
}

static void add_unconfirmed(struct buf *out, uint64_t participants) {
  char text[3 * DW_MAX_PARTICIPANTS + 1] = "";
  for (size_t i = 0, n = 0; i < DW_MAX_PARTICIPANTS; i++)
    if (participants >> i & 1) n += (size_t)snprintf(text + n, sizeof text - n, n ? ",%zu" : "%zu", i);
  merge_reply_text(out, "unconfirmed", text);
}

static int add_entry(void *listing, const dw_prepared *p) {
  struct listing *l = listing;
  struct buf *out = &l->m->items;
  if (!may_list(l, p)) return DW_OK;
  l->keys.len = l->key_count = 0;
  const int rc = p->locks ? dw_prepared_locks(l->m->e, NULL, &p->id, add_key, l) : DW_OK;
  if (rc != DW_OK && rc != ENOUGH && rc != DW_NOT_FOUND) return rc;
  resp_map(out, l->m->proto, 12);
  merge_reply_text(out, "id", prepared_id_text(&p->id).text);
  merge_reply_text(out, "state", dw_txn_state_name(p->state));
  merge_reply_number(out, "age_ms", p->age_ms);
  merge_reply_text(out, "decider", p->decider);
  merge_reply_text(out, "remotes", p->remotes);
  merge_reply_number(out, "participant", p->participant);
  merge_reply_number(out, "participants", p->participants);
  add_unconfirmed(out, p->unconfirmed);
  merge_reply_number(out, "restored", p->restored != 0);
  merge_reply_number(out, "locks", p->locks);
  merge_reply_number(out, "key_count", l->key_count);
  resp_bulk_str(out, "keys");
  resp_array(out, l->key_count);
  if (l->keys.len) resp_raw(out, l->keys.data, l->keys.len);
  return ++l->m->items_n < DW_MAX_PREPARED ? DW_OK : ENOUGH;
}

static int add_lock(void *call, const dw_lock *lock) {
  struct merge_call *m = call;
  if (!may_see(m, lock)) return DW_OK;
  resp_map(&m->items, m->proto, 5);
  merge_reply_number(&m->items, "db", lock->database);
  merge_reply_text(&m->items, "access", lock->written ? "write" : "read");
  merge_reply_text(&m->items, "kind", lock->is_range ? "range" : "key");
  merge_reply_bytes(&m->items, "key", lock->key);
  merge_reply_bytes(&m->items, "end", lock->end);
  m->items_n++;
  return DW_OK;
}

static int list_locks(const struct listing *l) {
  dw_token id;
  dw_prepared p;
  int rc = parse_id(l->m, 1, &id);
  if (rc || (rc = dw_prepared_get(l->m->e, NULL, &id, &p))) return rc;
  return may_list(l, &p) ? dw_prepared_locks(l->m->e, NULL, &id, add_lock, l->m) : DW_OK;
}

static int list(struct merge_call *m, bool all_owners) {
  struct listing l = {.m = m, .all_owners = all_owners};
  if (m->cmd.argc > 2) return dw_fail(DW_INVALID, "wrong number of arguments for 'dw.prepared' command");
  const int rc = m->cmd.argc == 2 ? list_locks(&l) : prepared_each(m->e, NULL, add_entry, &l);
  buf_free(&l.keys);
  return rc && rc != ENOUGH ? rc : resp_array(&m->reply, m->items_n);
}

static int list_all(struct merge_call *m) {
  return list(m, true);
}
static int list_own(struct merge_call *m) {
  return list(m, false);
}

static enum handled cmd_dw_prepared(struct conn *c, const struct cmd *cmd) {
  const bool monitors = auth_has_permissions(c, PERM_MONITOR);
  return merge_work_start(c, cmd, (struct merge_command){monitors ? list_all : list_own, .key_rights = PERM_READ});
}

/* ---- DW.FORCE -------------------------------------------------------------------------------------- */

static int force(struct merge_call *m) {
  dw_token id;
  dw_prepared p;
  if (m->cmd.argl[2] == sizeof id.bytes) return dw_fail(DW_INVALID, "give the id as text, for the audit log");
  int rc = parse_id(m, 2, &id);
  if (rc || (rc = dw_prepared_get(m->e, NULL, &id, &p))) return rc; /* a mistyped id must not look like success */
  if (cmd_is(&m->cmd, 1, "forget")) return dw_prepared_forget(m->e, &m->write, &id, DW_PREPARED_FORCE);
  return (cmd_is(&m->cmd, 1, "commit") ? dw_prepared_commit : dw_prepared_abort)(m->e, &m->write, &id,
                                                                                 DW_PREPARED_FORCE, &m->lsn);
}

static enum handled force_command(struct conn *c, const struct cmd *cmd) {
  return merge_work_start(c, cmd, (struct merge_command){force, .event = "command", .audited_args = 1});
}

#define FORCES (PERM_ADMIN | RECORDS_ITSELF | ADMIN_WRITE)
#define STEP (CMD_WRITES | CMD_FORMAT_2 | CMD_BAD_MULTI)
#define GUIDE "Not in Redis. See [two-phase commit](../guides/two-phase-commit.md)."

/* clang-format off */
static const struct subcommand subs[] = {
    {"commit", 3, FORCES, force_command, "<id>", "Commits a prepared transaction in this cluster, whatever its decider says.", 0},
    {"abort", 3, FORCES, force_command, "<id>", "Aborts a prepared transaction in this cluster, whatever its decider says.", 0},
    {"forget", 3, FORCES, force_command, "<id>", "Stops waiting for the confirmations of a committed transaction.", 0},
};
static const struct subcommands subcommands = {subs, sizeof subs / sizeof *subs};

static struct cmd_spec specs[] = {
    COMMAND("dw.prepare", -2, CMD_WRITES | CMD_FORMAT_2 | CMD_NO_MULTI, PERM_WRITE, cmd_dw_prepare, NULL, NO_KEY, "dabbawal",
            "id [DECIDER cluster-id participant participants] [REMOTES host:port,...] [USER user] [CREDENTIALS name] [ACCEPTRISK]",
            "Ends MULTI in place of EXEC. Runs the queued commands and returns their replies, but stores the writes and locks the keys until DW.COMMIT or DW.ABORT. If a command fails, nothing is prepared.", GUIDE),
    COMMAND("dw.commit", -2, STEP, PERM_WRITE, cmd_dw_commit, NULL, NO_KEY, "dabbawal", "id [ACCEPTRISK]",
            "Commits a transaction that this user has prepared. It may be repeated.", GUIDE),
    COMMAND("dw.abort", -2, STEP, PERM_WRITE, cmd_dw_abort, NULL, NO_KEY, "dabbawal", "id [ACCEPTRISK]",
            "Aborts a transaction that this user has prepared, or makes its later prepare fail. It may be repeated.", GUIDE),
    COMMAND("dw.decision", -3, STEP, ANY_USER, cmd_dw_decision, NULL, NO_KEY, "dabbawal", "id cluster-id [CONFIRM participant] [ACCEPTRISK]",
            "On the decider, returns the outcome of a transaction, and aborts it if it has none. With CONFIRM, only records that a participant has committed. It needs the permission link, or write for the user's own transactions.", GUIDE),
    COMMAND("dw.prepared", -1, CMD_BAD_MULTI, ANY_USER, cmd_dw_prepared, NULL, NO_KEY, "dabbawal", "[id]",
            "Lists up to 10,000 transactions that are prepared or wait for a confirmation, each with up to 8 keys cut to 256 bytes. With an id, lists all locks of that one. Without the permission monitor, a user sees only their own.", GUIDE),
    CONTAINER("dw.force", CMD_BAD_MULTI, NULL, "dabbawal", "Forces the outcome of a prepared transaction. `dabbawal prepared resolve` uses this command.", GUIDE, &subcommands),
};
/* clang-format on */
COMMAND_LIST(two_phase_commands, specs);
