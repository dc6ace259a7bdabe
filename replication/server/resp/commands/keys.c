/* DW.KEYS: lists and changes the keys of encryption at rest. Changes run in a worker thread. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "dabbawal_encryption.h"
#include "engine/encryption/encryption.h"
#include "engine/encryption/key_usage.h"
#include "replication/server/resp/conn.h"
#include "replication/server/resp/dispatch.h"
#include "replication/server/resp/server_state.h"
#include "replication/server/resp/work.h"
#include "wal/base/status.h"
#include "wal/crypto/key_ring.h"

#define LINE_BYTES 100u

struct keys_work {
  struct work w;
  bool changes;
  dw_key_change change;
  int rc;
  struct dw_message error;
  dw_data_key keys[KEY_RING_MAX_KEYS];
  char text[(KEY_RING_MAX_KEYS + 2) * LINE_BYTES];
  size_t length;
  struct buf reply; /* `text`, then the files */
};

static void describe(struct keys_work *k, uint64_t master_id, size_t count) {
  bool encrypted = false;
  char *p = k->text;
  for (size_t i = 0; i < count; i++) encrypted |= k->keys[i].current != 0;
  p += snprintf(p, LINE_BYTES, "encryption %s\n", encrypted ? "on" : "off");
  if (master_id) p += snprintf(p, LINE_BYTES, "master key %016" PRIx64 "\n", master_id);
  for (size_t i = 0; i < count; i++) {
    const dw_data_key *key = &k->keys[i];
    char created[24] = "";
    struct tm tm;
    const time_t seconds = (time_t)(key->created_ns / 1000000000u);
    if (gmtime_r(&seconds, &tm)) strftime(created, sizeof created, "%Y-%m-%dT%H:%M:%SZ", &tm);
    p += snprintf(p, LINE_BYTES, "data key %016" PRIx64 " created %s%s\n", key->id, created,
                  key->current ? " current" : "");
  }
  k->length = (size_t)(p - k->text);
}

static int describe_file(void *reply, const char *name, uint64_t key_id) {
  return key_usage_describe(reply, "file", name, key_id);
}

static bool keys_run(struct work *w) {
  struct keys_work *k = (struct keys_work *)w;
  uint64_t master_id = 0;
  size_t count = 0;
  if (k->changes) k->rc = dw_keys_change(w->e, k->change);
  if (k->rc == DW_OK) k->rc = dw_keys_list(w->e, &master_id, k->keys, KEY_RING_MAX_KEYS, &count);
  if (k->rc == DW_OK) describe(k, master_id, count);
  if (k->rc == DW_OK) k->rc = buf_append(&k->reply, k->text, k->length);
  if (k->rc == DW_OK && !k->changes && count) k->rc = key_usage_of_engine(w->e, describe_file, &k->reply);
  if (k->rc) k->error = dw_error_keep();
  return false;
}

static void keys_after(struct work *w) {
  struct keys_work *k = (struct keys_work *)w;
  if (k->rc)
    reply_change(w->c, k->rc, &k->error);
  else
    resp_bulk(&w->c->output.buf, (const char *)k->reply.data, k->reply.len);
  buf_free(&k->reply);
  free(k);
}

static enum handled cmd_dw_keys(struct conn *c, const struct cmd *cmd) {
  const bool rotate = cmd->argc == 3 && cmd_is(cmd, 1, "ROTATE");
  const bool data = rotate && cmd_is(cmd, 2, "DATA"), master = rotate && cmd_is(cmd, 2, "MASTER");
  if (cmd->argc > 1 && !data && !master && !(cmd->argc == 2 && cmd_is(cmd, 1, "ENABLE"))) {
    conn_error(c, "ERR usage: DW.KEYS [ENABLE | ROTATE DATA | ROTATE MASTER]");
    return HANDLED;
  }
  struct keys_work *k = calloc(1, sizeof *k);
  if (!k) {
    conn_error(c, "OOM out of memory; no key was changed");
    return HANDLED;
  }
  k->w.run = keys_run;
  k->w.after = keys_after;
  k->w.operators = true;
  k->changes = cmd->argc > 1;
  k->change = data ? DW_KEYS_ROTATE_DATA : master ? DW_KEYS_ROTATE_MASTER : DW_KEYS_ENABLE;
  work_start(c, &k->w);
  return HANDLED;
}

/* clang-format off */
static struct cmd_spec specs[] = {
    COMMAND("dw.keys", -1, CMD_BAD_MULTI, PERM_ADMIN | ADMIN_WRITE_WITH_ARGS, cmd_dw_keys, NULL, NO_KEY, "dabbawal", "[ENABLE | ROTATE DATA | ROTATE MASTER]", "Lists the ids of this node's master key and data keys, and which files need which key. ENABLE starts encryption at rest, ROTATE DATA creates a new data key, and ROTATE MASTER reads the master key again and wraps the data keys with it.", "Not in Redis."),
};
/* clang-format on */
COMMAND_LIST(encryption_commands, specs);
