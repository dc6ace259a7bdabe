/* A wallet that makes each payment once. See docs/guides/embedding.md. It reads one request per line:
 *
 *   new                    prints a new token
 *   TOKEN FROM TO AMOUNT   makes a payment; a repeat prints the same LSN
 *   TOKEN                  prints DW_OK if that payment was made, or DW_NOT_FOUND
 */
#include <dabbawal.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

/* Updates both accounts atomically. Only the account "bank" may go negative, so all balances add up to 0. */
static int pay(dw_engine *db, const dw_token *id, const char *from, const char *to, int64_t amount, dw_lsn *lsn) {
  const dw_bounds funds = {strcmp(from, "bank") ? 0 : INT64_MIN, INT64_MAX};
  if (amount <= 0) return DW_INVALID;
  dw_batch *both = dw_batch_create();
  int rc = both ? dw_batch_token(both, id) : DW_NO_MEMORY;
  if (rc == DW_OK) rc = dw_batch_add(both, from, strlen(from), -amount, &funds);
  if (rc == DW_OK) rc = dw_batch_add(both, to, strlen(to), amount, NULL);
  if (rc == DW_OK) rc = dw_write(db, NULL, both, lsn);
  dw_batch_destroy(both);
  return rc;
}

static int read_token(const char *hex, dw_token *t) {
  for (size_t i = 0; i < sizeof t->bytes; i++)
    if (sscanf(hex + 2 * i, "%2" SCNx8, &t->bytes[i]) != 1) return DW_INVALID;
  return DW_OK;
}

static void answer(dw_engine *db, const char *line) {
  char id[33] = "", from[32], to[32];
  int64_t amount;
  dw_token t;
  dw_lsn lsn = 0;
  int words = sscanf(line, "%32s %31s %31s %" SCNd64, id, from, to, &amount), rc = DW_INVALID;
  if (strcmp(id, "new") == 0 && (rc = dw_token_make(&t)) == DW_OK) {
    for (size_t i = 0; i < sizeof t.bytes; i++) printf("%02x", t.bytes[i]);
    puts("");
    return;
  }
  if (strcmp(id, "promote") == 0)
    rc = dw_promote(db, NULL);
  else if (strlen(id) == 32 && read_token(id, &t) == DW_OK)
    rc = words == 4 ? pay(db, &t, from, to, amount, &lsn) : dw_outcome(db, NULL, &t, &lsn);
  printf("%s %" PRIu64 "\n", dw_rc_name(rc), lsn);
}

static int print_balances(dw_engine *db) {
  dw_iter *accounts;
  int rc = dw_iter_create_prefix(db, NULL, "", 0, &accounts);
  if (rc) return rc;
  for (dw_iter_seek_first(accounts); dw_iter_valid(accounts); dw_iter_next(accounts)) {
    size_t klen, vlen;
    const char *name = dw_iter_key(accounts, &klen), *balance = dw_iter_value(accounts, &vlen);
    printf("%.*s has %.*s\n", (int)klen, name, (int)vlen, balance);
  }
  rc = dw_iter_status(accounts);
  dw_iter_destroy(accounts);
  return rc;
}

int main(int argc, char **argv) { /* usage: wallet DIR [LISTEN PEER primary|follower] */
  char line[200];
  dw_engine *db;
  dw_options options;
  dw_options_init(&options);
  if (argc == 5) {
    options.listen = argv[2];
    options.peers = argv[3];
    options.mode = DW_SYNC; /* DW_OK means that the write is on both nodes' disks */
    options.auto_rejoin = 1;
    if (strcmp(argv[4], "follower") == 0) options.role = DW_FOLLOWER, options.primary = argv[3];
  }
  if (argc < 2 || dw_open(argv[1], &options, &db)) return fprintf(stderr, "%s\n", dw_last_error()), 1;
  while (fgets(line, sizeof line, stdin)) {
    answer(db, line);
    fflush(stdout);
  }
  return print_balances(db) | dw_close(db);
}
