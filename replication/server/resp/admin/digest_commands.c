/* DW.DIGEST, which `dabbawal diff` uses to compare key ranges. A worker computes the hash in short steps, and serves
 * other clients in between. */
#include <stdlib.h>

#include "replication/server/digest/range_digest.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/residency/client_region.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/work.h"
#include "wal/base/minmax.h"
#include "wal/base/status.h"

struct digest_work {
  struct work w;
  struct range_digest *digest;
  bool done;
  int rc;
  struct dw_message error;
};

static bool run(struct work *w) {
  struct digest_work *k = (struct digest_work *)w;
  k->rc = range_digest_step(k->digest, &k->done);
  if (k->rc) k->error = dw_error_keep();
  return k->rc == DW_OK && !k->done;
}

static void after(struct work *w) {
  struct digest_work *k = (struct digest_work *)w;
  struct buf *out = &w->c->output.buf;
  if (k->rc)
    reply_rc(w->c, k->rc, &k->error);
  else if (!k->done)
    conn_error(w->c, "ERR DW.DIGEST was cancelled");
  else
    range_digest_reply(k->digest, out);
  range_digest_destroy(k->digest);
  free(k);
}

/* Returns NULL, or the error to send. */
static const char *parse_request(const struct cmd *cmd, struct digest_request *r) {
  *r = (struct digest_request){
      .from = {cmd->argv[2], cmd->argl[2]}, .to = {cmd->argv[3], cmd->argl[3]}, .list = cmd->argc == 6};
  if (cmd->argc > 6 || (r->list && !cmd_is(cmd, 5, "LIST"))) return SYNTAX_ERROR;
  if (r->from.n > DW_MAX_KEY_BYTES || r->to.n > DW_MAX_KEY_BYTES) return "ERR a bound is longer than the longest key";
  if (!cmd_number(cmd, 4, 1, INT64_MAX, &r->max_keys)) return NOT_AN_INTEGER;
  r->max_keys = least(r->max_keys, DIGEST_MAX_KEYS);
  return cmd_database(cmd, 1, &r->db);
}

static enum handled cmd_dw_digest(struct conn *c, const struct cmd *cmd) {
  struct digest_request request;
  enum handled h;
  const char *error = parse_request(cmd, &request);
  if (error) return conn_error(c, "%s", error);
  size_t shared = 0; /* every key between the bounds begins with the bytes that they share */
  while (shared < cmd->argl[2] && shared < cmd->argl[3] && cmd->argv[2][shared] == cmd->argv[3][shared]) shared++;
  if (request.list && !client_region_permits(c, "dw.digest", (dw_bytes){cmd->argv[2], shared})) return HANDLED;
  if (!may_count(c, &h)) return h;
  const dw_read_options ro = read_now(c);
  request.user = auth_user_for_worker(c, PERM_READ);
  struct digest_work *k = calloc(1, sizeof *k);
  if (!k || !(k->digest = range_digest_create(c->s->e, &ro, &request))) {
    free(k);
    return conn_error(c, "OOM out of memory; DW.DIGEST was not run");
  }
  k->w.run = run;
  k->w.after = after;
  work_start(c, &k->w);
  return HANDLED;
}

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("dw.digest", -5, CMD_BAD_MULTI | CMD_READ, PERM_READ, cmd_dw_digest, NULL, NO_KEY, "dabbawal", "db from to count [LIST]", "Used by `dabbawal diff`. Hashes the content of up to `count` keys (at most 16,384) of a database, starting at `from` and ending before `to`. An empty bound means none. Returns the next key to hash (empty at the end), the number of keys, the LSN, the time in milliseconds and the hash. LIST adds the name, type, expiry time and hash of each key. Keys that the user may not read are left out.", "Not in Redis."),
};
/* clang-format on */
COMMAND_LIST(digest_commands, specs);
