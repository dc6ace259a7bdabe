/* The table of the two-phase commit commands, and those of them that run on a worker: DW.PREPARED and DW.FORCE. */
#include <stdio.h>

#include "engine/commit/submit/write_user.h"
#include "engine/prepared/record.h"
#include "replication/server/resp/admin/runner.h"
#include "replication/server/resp/commands/txn.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/two_phase/two_phase_job.h"
#include "wal/base/minmax.h"

#define LISTED_KEYS 8u
#define LISTED_KEY_BYTES ((size_t)256)
#define ENOUGH (-1) /* ends a walk early */

static int parse_id(const struct admin_call *call, size_t i, dw_token *id) {
  if (token_parse(&call->cmd, i, id)) return DW_OK;
  return dw_fail(DW_INVALID, "the transaction's id must be a version 7 UUID");
}

/* ---- DW.PREPARED ----------------------------------------------------------------------------------- */

struct listing {
  struct admin_call *call;
  bool all_owners;
  struct buf keys; /* of the current entry */
  size_t key_count;
};

static bool may_list(const struct listing *l, const dw_prepared *p) {
  return l->all_owners || p->user_id == write_user_of_thread;
}

static bool may_see(const struct admin_call *call, const dw_lock *lock) {
  return !call->user || (!lock->is_range && user_may_key(call->user, PERM_READ, lock->key.data, lock->key.size));
}

static int add_key(void *listing, const dw_lock *lock) {
  struct listing *l = listing;
  if (lock->is_range || !may_see(l->call, lock)) return DW_OK;
  resp_bulk(&l->keys, lock->key.data, least(lock->key.size, LISTED_KEY_BYTES));
  return ++l->key_count < LISTED_KEYS ? DW_OK : ENOUGH;
}

static void add_unconfirmed(struct buf *out, uint64_t participants) {
  char text[3 * DW_MAX_PARTICIPANTS + 1] = "";
  for (size_t i = 0, n = 0; i < DW_MAX_PARTICIPANTS; i++)
    if (participants >> i & 1) n += (size_t)snprintf(text + n, sizeof text - n, n ? ",%zu" : "%zu", i);
  map_add_text(out, "unconfirmed", text);
}

static int add_entry(void *listing, const dw_prepared *p) {
  struct listing *l = listing;
  struct buf *out = &l->call->items;
  if (!may_list(l, p)) return DW_OK;
  l->keys.len = l->key_count = 0;
  const int rc = p->locks ? dw_prepared_locks(l->call->e, NULL, &p->id, add_key, l) : DW_OK;
  if (rc != DW_OK && rc != ENOUGH && rc != DW_NOT_FOUND) return rc;
  resp_map(out, l->call->proto, 12);
  map_add_text(out, "id", prepared_id_text(&p->id).text);
  map_add_text(out, "state", dw_txn_state_name(p->state));
  map_add_number(out, "age_ms", p->age_ms);
  map_add_text(out, "decider", p->decider);
  map_add_text(out, "remotes", p->remotes);
  map_add_number(out, "participant", p->participant);
  map_add_number(out, "participants", p->participants);
  add_unconfirmed(out, p->unconfirmed);
  map_add_number(out, "restored", p->restored != 0);
  map_add_number(out, "locks", p->locks);
  map_add_number(out, "key_count", l->key_count);
  resp_bulk_str(out, "keys");
  resp_array(out, l->key_count);
  if (l->keys.len) resp_raw(out, l->keys.data, l->keys.len);
  return ++l->call->items_n < DW_MAX_PREPARED ? DW_OK : ENOUGH;
}

static int add_lock(void *arg, const dw_lock *lock) {
  struct admin_call *call = arg;
  if (!may_see(call, lock)) return DW_OK;
  resp_map(&call->items, call->proto, 5);
  map_add_number(&call->items, "db", lock->database);
  map_add_text(&call->items, "access", lock->written ? "write" : "read");
  map_add_text(&call->items, "kind", lock->is_range ? "range" : "key");
  map_add_bytes(&call->items, "key", lock->key);
  map_add_bytes(&call->items, "end", lock->end);
  call->items_n++;
  return DW_OK;
}

static int list_locks(const struct listing *l) {
  dw_token id;
  dw_prepared p;
  int rc = parse_id(l->call, 1, &id);
  if (rc || (rc = dw_prepared_get(l->call->e, NULL, &id, &p))) return rc;
  return may_list(l, &p) ? dw_prepared_locks(l->call->e, NULL, &id, add_lock, l->call) : DW_OK;
}

static int start_listing(struct admin_call *call) {
  *(struct listing *)call->state =
      (struct listing){.call = call, .all_owners = auth_has_permissions(call->c, PERM_MONITOR)};
  return DW_OK;
}

static int list(struct admin_call *call) {
  struct listing *l = call->state;
  if (call->cmd.argc > 2) return dw_fail(DW_INVALID, "wrong number of arguments for 'dw.prepared' command");
  const int rc = call->cmd.argc == 2 ? list_locks(l) : prepared_each(call->e, NULL, add_entry, l);
  buf_free(&l->keys);
  return rc && rc != ENOUGH ? rc : resp_array(&call->reply, call->items_n);
}

ADMIN_COMMAND(cmd_dw_prepared) = {.parse = start_listing,
                                  .run = list,
                                  .state_bytes = sizeof(struct listing),
                                  .max_args = 6,
                                  .reads_data = true,
                                  .key_rights = PERM_READ,
                                  .reply_error = reply_setting};

/* ---- DW.FORCE -------------------------------------------------------------------------------------- */

static int force(struct admin_call *call) {
  dw_token id;
  dw_prepared p;
  if (call->cmd.argl[2] == sizeof id.bytes) return dw_fail(DW_INVALID, "give the id as text, for the audit log");
  int rc = parse_id(call, 2, &id);
  if (rc || (rc = dw_prepared_get(call->e, NULL, &id, &p))) return rc; /* a mistyped id must not look like success */
  if (cmd_is(&call->cmd, 1, "forget")) return dw_prepared_forget(call->e, &call->write, &id, DW_PREPARED_FORCE);
  return (cmd_is(&call->cmd, 1, "commit") ? dw_prepared_commit : dw_prepared_abort)(call->e, &call->write, &id,
                                                                                    DW_PREPARED_FORCE, &call->lsn);
}

ADMIN_COMMAND(force_command) = {.run = force,
                                .operators = true,
                                .writes = true,
                                .event = "command",
                                .audited_args = 1,
                                .reply_error = reply_setting};

#define STEP (CMD_WRITES | CMD_FORMAT_2 | CMD_BAD_MULTI)
#define GUIDE "Not in Redis. See [two-phase commit](../guides/two-phase-commit.md)."

/* clang-format off */
static const struct subcommand subs[] = {
    {"commit", 3, ADMIN_CHANGE, force_command, "<id>", "Commits a prepared transaction in this cluster, whatever its decider says.", 0},
    {"abort", 3, ADMIN_CHANGE, force_command, "<id>", "Aborts a prepared transaction in this cluster, whatever its decider says.", 0},
    {"forget", 3, ADMIN_CHANGE, force_command, "<id>", "Stops waiting for the confirmations of a committed transaction.", 0},
};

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
    CONTAINER("dw.force", CMD_BAD_MULTI, NULL, "dabbawal", "Forces the outcome of a prepared transaction. `dabbawal prepared resolve` uses this command.", GUIDE, subs),
};
/* clang-format on */
COMMAND_LIST(two_phase_commands, specs);
