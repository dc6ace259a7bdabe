/* See replay_run.h. */
#include "replication/cli/wal/replay_run.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "engine/prepared/record.h"
#include "engine/role/diverged.h"
#include "engine/txn/token_internal.h"
#include "replication/cli/request.h"
#include "replication/server/resp/client/call.h"
#include "wal/base/bytes.h"

#define TIMEOUT_MS 60000u
#define AHEAD_MS (TOKEN_AHEAD_MS / 2) /* a busy cluster keeps a token for only a minute after its time */
#define ID_CHARS 36u

dw_token replay_run_token(const struct replay_run *run, enum replay_fact fact, uint8_t ns, struct slice key,
                          struct slice element) {
  const struct hash128 parts[] = {run->seed, hash128((const uint8_t[]){(uint8_t)fact, ns}, 2), hash128(key.data, key.n),
                                  hash128(element.data, element.n)};
  const struct hash128 hash = hash128(parts, sizeof parts);
  dw_token token;
  memcpy(token.bytes, &hash, sizeof token.bytes);
  token_stamp(&token, run->began_ms + AHEAD_MS);
  return token;
}

dw_token replay_run_fact(const struct replay_run *run, enum replay_fact fact) {
  return replay_run_token(run, fact, 0, (struct slice){0}, (struct slice){0});
}

/* The id is a version 7 UUID, which begins with its time. The seed also covers the file and the options, so that the
 * primary does not know a run that is continued with other ones. */
static int take_id(struct replay_run *run, const char *id, const char *file, bool only_missing) {
  struct diverged_file *opened;
  struct diverged_header h;
  char text[200], *end;
  if (strlen(id) != ID_CHARS)
    return dw_fail(DW_INVALID, "--resume needs the id that the interrupted replay has printed");
  const int rc = diverged_open(env_posix(), file, &h, &opened);
  if (rc) return rc;
  diverged_close(opened);
  memcpy(run->id, id, ID_CHARS);
  run->began_ms = strtoull(run->id, &end, 16) << 16;
  if (*end) run->began_ms |= strtoull(end + 1, NULL, 16);
  const int n = snprintf(text, sizeof text, "%s %llu %llu %d", run->id, (unsigned long long)h.node_id,
                         (unsigned long long)h.wall_ns, only_missing);
  run->seed = hash128(text, (size_t)n);
  return DW_OK;
}

static int call(const char *address, size_t argc, const void *const *argv, const size_t *argl, char *kind) {
  struct buf text = {0};
  const int rc = resp_call_argv(address, TIMEOUT_MS, argc, argv, argl, kind, &text);
  buf_free(&text);
  return rc;
}

static int look_up(const char *address, dw_token token, char *kind) {
  return call(address, 2, (const void *[]){"DW.BOOKED", token.bytes}, (size_t[]){strlen("DW.BOOKED"), TOKEN_BYTES},
              kind);
}

static int find_run(const struct replay_run *run, const char *address) {
  char kind;
  const int rc = look_up(address, replay_run_fact(run, RUN_BEGAN), &kind);
  if (rc) return rc;
  if (kind == '+')
    return dw_fail(DW_STALE,
                   "nothing was written: the replay %s is older than the idempotency tokens that the primary keeps, so "
                   "the primary cannot tell which of its writes it has",
                   run->id);
  if (kind != ':')
    return dw_fail(
        DW_INVALID,
        "nothing was written: %s does not know the replay %s of this file with these options. If all of them are "
        "right, a failover or a restore has undone that whole replay; run it again without --resume",
        address, run->id);
  return DW_OK;
}

/* Only the primary knows the time by which it keeps tokens. If it does not make an id, this clock must do. */
static int make_id(struct replay_run *run, const char *address, const char *file, bool only_missing) {
  struct buf id = {0};
  dw_token own;
  int rc = cli_request(address, TIMEOUT_MS, "DW.TOKEN", &id);
  if (rc == DW_OK && buf_append(&id, "", 1) == DW_OK)
    rc = take_id(run, (const char *)id.data, file, only_missing);
  else if ((rc = dw_token_make(&own)) == DW_OK)
    rc = take_id(run, prepared_id_text(&own).text, file, only_missing);
  buf_free(&id);
  return rc;
}

/* The write uses both commands that the run will need, so that a missing permission shows before the first key. */
static int begin_run(const struct replay_run *run, const char *address) {
  const dw_token began = replay_run_fact(run, RUN_BEGAN), probe = replay_run_fact(run, RUN_MAY_RECORD);
  char kind;
  return call(address, 4, (const void *[]){"DW.ONCE", began.bytes, "DW.REPLAYED", probe.bytes},
              (size_t[]){strlen("DW.ONCE"), TOKEN_BYTES, strlen("DW.REPLAYED"), TOKEN_BYTES}, &kind);
}

static int check_may_record(const char *address) {
  char kind;
  const int rc = call(address, 2, (const void *[]){"DW.REPLAYED", "PENDING"},
                      (size_t[]){strlen("DW.REPLAYED"), strlen("PENDING")}, &kind);
  return rc ? dw_fail_prefix(rc, "nothing was written: this file has idempotency tokens, and a client's retry could be "
                                 "applied twice unless DW.REPLAYED records them. If the primary runs an older release, "
                                 "upgrade it first")
            : DW_OK;
}

int replay_run_open(struct replay_run *run, const char *address, const char *file, bool records_tokens,
                    const struct replay_options *o) {
  int rc = o->resume ? take_id(run, o->resume, file, o->only_missing) : make_id(run, address, file, o->only_missing);
  if (rc == DW_OK && records_tokens) rc = check_may_record(address);
  if (rc || o->resume) return rc ? rc : find_run(run, address);
  rc = begin_run(run, address);
  if (rc == DW_OK) {
    cli_wrong("diverged replay", "if this replay is interrupted, continue it with --resume %s", run->id);
    return DW_OK;
  }
  run->id[0] = 0;
  const enum error_reason reason = dw_error_reason();
  if (reason != REASON_UNKNOWN_COMMAND && reason != REASON_PERMISSION_DENIED) return rc;
  cli_wrong("diverged replay",
            "warning: this replay cannot be resumed, because %s runs an older release, or denies DW.ONCE or "
            "DW.REPLAYED to this user",
            address);
  return DW_OK;
}
