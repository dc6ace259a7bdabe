/* The operator's way through a parting, with real daemons: the old primary is told to rejoin, what only it had is
 * looked at and written again at the new one. */
#include <fcntl.h>
#include <stdarg.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "engine/role/diverged.h"
#include "engine/core/engine.h"
#include "engine/lifecycle/identity.h"
#include "replication/cli/commands.h"
#include "replication/server/config/config.h"
#include "replication/server/resp/server.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/daemons.h"
#include "tests/support/ports.h"
#include "tests/support/resp_talk.h"
#include "wal/base/env.h"

static char dir[256], out[1 << 16];
static struct daemon_proc a, b;

static void setup(void) {
  snprintf(dir, sizeof dir, "%s/dw-rejoin-XXXXXX", getenv("TMPDIR") ? getenv("TMPDIR") : "/tmp");
  ck_assert_ptr_nonnull(mkdtemp(dir));
  signal(SIGPIPE, SIG_IGN);
  memset(&a, 0, sizeof a);
  memset(&b, 0, sizeof b);
}

static void teardown(void) {
  daemon_kill9(&a);
  daemon_kill9(&b);
  env_remove_tree(env_posix(), dir);
}

/* A command of the tool in a child; its exit code, its output in `out`. */
static int tool(const char *line) {
  char path[300], *words = strdup(line), *argv[20] = {NULL};
  int argc = 0, status = 0;
  snprintf(path, sizeof path, "%s/out", dir);
  for (char *save = NULL, *w = strtok_r(words, " ", &save); w && argc < 19; w = strtok_r(NULL, " ", &save))
    argv[argc++] = w;
  fflush(NULL);
  pid_t pid = fork();
  ck_assert_int_ge(pid, 0);
  if (pid == 0) {
    int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC, 0644);
    dup2(fd, STDOUT_FILENO);
    dup2(fd, STDERR_FILENO);
    int code = cli_run(argv[0], argc, argv);
    exit(code); /* not _exit: sanitizers look for leaks then, gcov writes what ran */
  }
  free(words);
  ck_assert_int_eq(waitpid(pid, &status, 0), pid);
  FILE *f = fopen(path, "r");
  size_t n = f ? fread(out, 1, sizeof out - 1, f) : 0;
  out[n] = 0;
  if (f) fclose(f);
  return WIFEXITED(status) ? WEXITSTATUS(status) : -1;
}

static void done(int code) {
  ck_assert_msg(code == EXIT_OK, "exit code %d: %s", code, out);
}

static void has(const char *text) {
  ck_assert_msg(strstr(out, text) != NULL, "'%s' is not in: %s", text, out);
}

static const char *fmt(const char *format, ...) __attribute__((format(printf, 1, 2)));
static const char *fmt(const char *format, ...) {
  static char text[800];
  va_list ap;
  va_start(ap, format);
  vsnprintf(text, sizeof text, format, ap);
  va_end(ap);
  return text;
}

static void set(const struct daemon_proc *d, const char *key, const char *value) {
  char reply[200];
  resp_once(d->resp_port, reply, sizeof reply, "SET %s %s", key, value);
  ck_assert_msg(strstr(reply, "OK") != NULL, "SET %s: %s", key, reply);
}

static void is(const struct daemon_proc *d, const char *key, const char *want) {
  char reply[200];
  resp_once(d->resp_port, reply, sizeof reply, "GET %s", key);
  ck_assert_msg(strstr(reply, want) != NULL, "%s is '%s', not '%s'", key, reply, want);
}

static void await_number(const struct daemon_proc *d, const char *name, long long want) {
  for (const double began_s = mono_s(); keep_waiting(began_s);) {
    if (status_number(d->resp_port, name) == want) return;
    nanosleep(&(struct timespec){.tv_nsec = 10000000}, NULL);
  }
  ck_abort_msg("%s did not become %lld", name, want);
}

START_TEST(what_only_the_old_primary_had_is_listed_shown_and_written_again) {
  int port_a = test_pick_port(), port_b = test_pick_port();
  a.exe = "dabbawal-primary";
  b.exe = "dabbawal-follower";
  snprintf(a.data, sizeof a.data, "%s/a", dir);
  snprintf(b.data, sizeof b.data, "%s/b", dir);
  daemon_add_flag(&a, "--listen=127.0.0.1:%d", port_a);
  daemon_add_flag(&a, "--peers=127.0.0.1:%d", port_b);
  daemon_add_flag(&b, "--listen=127.0.0.1:%d", port_b);
  daemon_add_flag(&b, "--peers=127.0.0.1:%d", port_a);
  daemon_add_flag(&b, "--primary=127.0.0.1:%d", port_a);
  daemon_start(&a);
  daemon_start(&b);
  set(&a, "common", "1");
  await_number(&b, "applied_lsn", 1);
  daemon_kill9(&b);
  set(&a, "lost", "gone");
  set(&a, "lost", "only-at-a");
  set(&a, "both", "as-a-says");
  set(&a, "same", "equal");
  char reply[200];
  resp_once(a.resp_port, reply, sizeof reply, "DEL common");
  daemon_kill9(&a);
  daemon_start(&b);
  done(tool(fmt("promote 127.0.0.1:%d", b.resp_port)));
  ck_assert_int_eq(daemon_stop(&b), EXIT_OK);
  daemon_start(&b); /* what it is, its history says */
  set(&b, "both", "as-b-says");
  set(&b, "same", "equal");

  daemon_start(&a);
  done(tool(fmt("diverged list %s", a.data)));
  ck_assert_str_eq(out, "");
  done(tool(fmt("rejoin 127.0.0.1:%d --primary 127.0.0.1:%d", a.resp_port, port_b)));
  ck_assert_msg(strstr(out, "OK streaming") || strstr(out, "OK catching-up"), "%s", out);
  has("5 commits saved in DIR/diverged");
  /* The command returns as soon as the node receives the log. */
  AWAIT("the new primary's writes",
        status_number(a.resp_port, "applied_lsn") == status_number(b.resp_port, "commit_lsn"));
  is(&a, "both", "as-b-says");
  ck_assert_int_eq(status_number(a.resp_port, "diverged_files"), 1);
  done(tool(fmt("diverged list 127.0.0.1:%d", a.resp_port)));
  has("1-2.blocks commits=5 first_lsn=2 last_lsn=6");
  done(tool(fmt("diverged list %s", a.data)));
  has("1-2.blocks commits=5 first_lsn=2 last_lsn=6");

  char file[600];
  snprintf(file, sizeof file, "%s/diverged/1-2.blocks", a.data);
  done(tool(fmt("diverged show %s", file)));
  has("2 put \"lost\" \"gone\"");
  has("6 delete \"common\"");
  done(tool(fmt("diverged replay %s --to 127.0.0.1:%d --dry-run", file, b.resp_port)));
  has("put \"lost\" 9 bytes: not on the primary, would be written");
  has("put \"both\" 9 bytes: the primary has a value of 9 bytes, would be replaced");
  has("put \"same\" 5 bytes: the primary already has this value");
  has("delete \"common\": the primary has a value of 1 bytes, would be deleted");
  has("3 keys would be written, 1 already the same, 0 skipped");
  is(&b, "both", "as-b-says");
  ck_assert_int_ne(tool(fmt("diverged replay %s --to 127.0.0.1:%d", file, a.resp_port)), EXIT_OK);
  has("the primary rejected a command: READONLY");
  has("0 keys written, 1 already the same, 0 skipped");
  done(tool(fmt("diverged replay %s --to 127.0.0.1:%d --only-missing", file, b.resp_port)));
  has("1 keys written, 1 already the same, 2 skipped");
  is(&b, "lost", "only-at-a");
  is(&b, "both", "as-b-says");
  is(&b, "common", "1");
  done(tool(fmt("diverged replay %s --to 127.0.0.1:%d", file, b.resp_port)));
  has("2 keys written, 2 already the same, 0 skipped");
  is(&b, "both", "as-a-says");
  resp_once(b.resp_port, reply, sizeof reply, "EXISTS common");
  ck_assert_str_eq(reply, ":0");
  await_number(&a, "applied_lsn", status_number(b.resp_port, "commit_lsn"));
  ck_assert_int_eq(tool(fmt("diverged replay %s --to 127.0.0.1:%d", file, a.resp_port)),
                   EXIT_OK); /* nothing to write */
  ck_assert_int_eq(tool(fmt("rejoin 127.0.0.1:%d", b.resp_port)), EXIT_RUNTIME);
  has("this node is not following a primary");

  ck_assert_int_eq(unlink(file), 0);
  await_number(&a, "diverged_files", 0);
  ck_assert_int_eq(status_number(a.resp_port, "diverged_commits"), 0);
}
END_TEST

/* Two commits of format 2: puts "old" and "kept"; deletes from "o" to "p" and puts "new", whose value has a header. */
#define TAG "TAGTAGTA"
static const char newer[] = "\0\2\x11"
                            "\1\4\1old\1x"
                            "\1\5\1kept\1y"
                            "\0\2\x1d"
                            "\2\2\1o\2\1p"
                            "\1\4\1new\x0f" TAG "\0\0value";

static void save_commits(const void *payload, size_t n, uint32_t commits, char file[600]) {
  struct diverged_saved saved;
  const struct hash128 cluster = {{7}};
  const struct wal_pos genesis = wal_genesis(&cluster);
  struct diverged_header about = {.cluster_id = cluster, .node_id = 1, .parted = genesis, .reason = DIVERGED_CUT};
  const struct block_header like = {.version = 2, .need = {1, 1, 1, false, 0, 0}, .commit_count = commits};
  const struct wal_options wo = {.env = env_posix(),
                                 .cluster_id = cluster,
                                 .node_id = 1,
                                 .segment_bytes = 1u << 20,
                                 .base = genesis,
                                 .must_reach = genesis};
  struct wal_recovery rec;
  struct wal_block *block;
  struct wal *w;
  memcpy(&about.value_tag, TAG, sizeof about.value_tag);
  ck_assert_int_eq(wal_block_create(&like, payload, n, 0, &block), DW_OK);
  ck_assert_int_eq(wal_open(fmt("%s/log", dir), &wo, &rec, &w), DW_OK);
  ck_assert_int_eq(wal_append(w, &block, 1, 1, 0), DW_OK);
  wal_block_unref(block);
  ck_assert_int_eq(diverged_save(env_posix(), dir, w, &about, "peer", &saved), DW_OK);
  ck_assert_int_eq(wal_close(w), DW_OK);
  snprintf(file, 600, "%s/diverged/%s", dir, saved.name);
}

START_TEST(what_format_2_has_is_written_again_as_users_know_it) {
  char file[600], reply[200];
  save_commits(newer, sizeof newer - 1, 2, file);
  done(tool(fmt("diverged show %s", file)));
  has("2 delete-range \"o\" \"p\"");
  has("2 put \"new\" \"value\"");
  a.exe = "dabbawal-primary";
  snprintf(a.data, sizeof a.data, "%s/a", dir);
  daemon_start(&a);
  set(&a, "old", "1");
  set(&a, "other", "stays");
  done(tool(fmt("diverged replay %s --to 127.0.0.1:%d", file, a.resp_port)));
  has("3 keys written");
  is(&a, "new", "value");
  is(&a, "kept", "y");
  is(&a, "other", "stays"); /* it was not in the file */
  resp_once(a.resp_port, reply, sizeof reply, "EXISTS old");
  ck_assert_str_eq(reply, ":0");
}
END_TEST

/* A commit that puts one key, and the token that names it. */
static void add_named(struct buf *payload, const dw_token *t, const char *key) {
  const uint8_t head[] = {0, 2, 1 + 1 + 1 + 16 + 1 + 1 + 1 + 1 + 1 + 1, 1, 17, NS_TOKENS};
  buf_append(payload, head, sizeof head);
  buf_append(payload, t->bytes, sizeof t->bytes);
  buf_append(payload, "\0\1\2\1", 4);
  buf_append(payload, key, 1);
  buf_append(payload, "\0", 1);
}

static const char *uuid(const dw_token *t) {
  static char text[37];
  for (size_t i = 0, at = 0; i < sizeof t->bytes; i++)
    at += (size_t)snprintf(text + at, sizeof text - at, "%s%02x", i >= 4 && i <= 10 && i % 2 == 0 ? "-" : "",
                           t->bytes[i]);
  return text;
}

START_TEST(writes_whose_tokens_the_new_history_has_are_left_out) {
  dw_token t[4];
  dw_engine *e;
  dw_lsn lsn;
  struct buf payload = {0};
  char file[600], reply[200];
  for (int i = 0; i < 4; i++) ck_assert_int_eq(dw_token_make(&t[i]), DW_OK);
  t[3].bytes[0] = 0; /* of 1973 */
  for (int i = 0; i < 4; i++) add_named(&payload, &t[i], (const char *[]){"a", "b", "c", "d"}[i]);
  save_commits(payload.data, payload.len, 4, file);
  buf_free(&payload);

  a.exe = "dabbawal-primary";
  snprintf(a.data, sizeof a.data, "%s/a", dir);
  ck_assert_int_eq(dw_open(a.data, NULL, &e), DW_OK);
  dw_batch *retried = dw_batch_create();
  dw_batch_token(retried, &t[0]);
  ck_assert_int_eq(dw_write(e, NULL, retried, &lsn), DW_OK);
  dw_batch_destroy(retried);
  ck_assert_int_eq(dw_outcome(e, NULL, &t[1], NULL), DW_NOT_FOUND);
  ck_assert_int_eq(dw_close(e), DW_OK);
  daemon_start(&a);
  done(tool(fmt("diverged replay %s --to 127.0.0.1:%d", file, a.resp_port)));
  has(fmt("LSN 1: skipped, the primary already has this write at LSN %d", (int)lsn));
  has("LSN 2: skipped, the primary has recorded this write as abandoned");
  has("LSN 4: skipped, the write's idempotency token is too old");
  has("1 keys written");
  for (int i = 0; i < 4; i++) {
    resp_once(a.resp_port, reply, sizeof reply, "EXISTS %c", 'a' + i);
    ck_assert_str_eq(reply, i == 2 ? ":1" : ":0");
  }
  resp_once(a.resp_port, reply, sizeof reply, "DW.ONCE %s SET c again", uuid(&t[2]));
  ck_assert_msg(strncmp(reply, "-DONE ", 6) == 0, "%s", reply);
}
END_TEST

/* All that a node has logged since it was made. */
static void save_node(dw_engine *e, const char *data, char file[600]) {
  struct diverged_saved saved;
  struct node_file node;
  ck_assert_int_eq(node_file_load(env_posix(), data, &node), DW_OK);
  const struct diverged_header about = {.cluster_id = node.cluster_id,
                                        .node_id = node.node_id,
                                        .parted = wal_genesis(&node.cluster_id),
                                        .reason = DIVERGED_REJOIN};
  ck_assert_int_eq(diverged_save(env_posix(), dir, engine_wal(e), &about, "peer", &saved), DW_OK);
  snprintf(file, 600, "%s/diverged/%s", dir, saved.name);
}

#define IN_2100 "4102444800000"

static void write_with_deadlines(dw_engine *e) {
  struct resp_server *s;
  ck_assert_int_eq(resp_server_start(e, &(struct resp_options){.listen = "127.0.0.1:0"}, &s), DW_OK);
  const int fd = talk_connect(resp_server_port(s));
  talk(fd, "SET renewed v PXAT " IN_2100 "\r\nSET over old PX 1\r\n", "+OK\r\n+OK\r\n");
  talk(fd, "SELECT 15\r\nSET early x\r\nFLUSHDB\r\nSET renewed 15\r\n", "+OK\r\n+OK\r\n+OK\r\n+OK\r\n");
  close(fd);
  resp_server_stop(s);
}

static bool has_swept(dw_engine *e) {
  dw_status s;
  dw_status_get(e, &s);
  return s.expired_keys > 0;
}

START_TEST(deadlines_and_databases_are_kept_and_expiry_deletes_nothing_newer) {
  char file[600], data[300];
  dw_engine *e;
  snprintf(data, sizeof data, "%s/old", dir);
  ck_assert_int_eq(dw_open(data, NULL, &e), DW_OK);
  ck_assert_int_eq(dw_upgrade_finish(e, NULL), DW_OK);
  write_with_deadlines(e);
  AWAIT("the sweep", has_swept(e));
  save_node(e, data, file);
  ck_assert_int_eq(dw_close(e), DW_OK);
  for (int i = 0; i < 2; i++) {
    done(i ? tool(fmt("wal dump %s", data)) : tool(fmt("diverged show %s", file)));
    has("put \"renewed\" \"v\" until 2100-01-01T00:00:00.000Z\n");
    has("put (db 15) \"renewed\" \"15\"\n");
    has("delete-range (db 15) \"\\000\" (all keys)\n");
    has("delete \"over\" (expired or evicted)\n");
  }

  a.exe = "dabbawal-primary";
  snprintf(a.data, sizeof a.data, "%s/a", dir);
  daemon_start(&a);
  const int fd = talk_connect((uint16_t)a.resp_port);
  talk(fd, "MSET renewed v over newer\r\nSELECT 15\r\nSET stays 1\r\n", "+OK\r\n+OK\r\n+OK\r\n");
  done(tool(fmt("diverged replay %s --to 127.0.0.1:%d", file, a.resp_port)));
  has("(db 15) all keys were deleted");
  has("skipped, the key has expired");
  has("2 keys written, 1 already the same, 1 skipped");
  talk(fd, "MGET early stays renewed\r\n", "*3\r\n$-1\r\n$1\r\n1\r\n$2\r\n15\r\n");
  close(fd);
  is(&a, "over", "newer");
  done(tool(fmt("diverged replay %s --to 127.0.0.1:%d", file, a.resp_port)));
  has("until 2100-01-01T00:00:00.000Z 1 bytes: the primary already has this value");
}
END_TEST

START_TEST(a_reservation_counts_once_whichever_history_confirmed_it) {
  char file[600], data[300], reply[200];
  dw_engine *e;
  dw_token t[3];
  snprintf(data, sizeof data, "%s/old", dir);
  ck_assert_int_eq(dw_open(data, NULL, &e), DW_OK);
  ck_assert_int_eq(dw_upgrade_finish(e, NULL), DW_OK);
  ck_assert_int_eq(dw_add(e, NULL, "stock", 5, 10, NULL, NULL, NULL), DW_OK);
  for (int i = 0; i < 3; i++) {
    ck_assert_int_eq(dw_token_make(&t[i]), DW_OK);
    ck_assert_int_eq(dw_reserve(e, NULL, &t[i], "stock", 5, 1 << i, 600000, NULL), DW_OK);
    ck_assert_int_eq(dw_confirm(e, NULL, &t[i], NULL), DW_OK);
  }
  save_node(e, data, file);
  ck_assert_int_eq(dw_close(e), DW_OK);

  a.exe = "dabbawal-primary";
  snprintf(a.data, sizeof a.data, "%s/a", dir);
  daemon_start(&a);
  set(&a, "stock", "100");
  resp_once(a.resp_port, reply, sizeof reply, "DW.RESERVE %s stock 1 600000", uuid(&t[0]));
  resp_once(a.resp_port, reply, sizeof reply, "DW.CONFIRM %s", uuid(&t[0]));
  resp_once(a.resp_port, reply, sizeof reply, "DW.OUTCOME %s", uuid(&t[1]));
  done(tool(fmt("diverged replay %s --to 127.0.0.1:%d", file, a.resp_port)));
  is(&a, "stock", "105"); /* 10 were added; 1 was confirmed in both, 2 were given up, 4 were confirmed in the file */
}
END_TEST

START_TEST(counters_get_what_was_added_and_reservations_count_if_they_were_confirmed) {
  char file[600], data[300];
  dw_engine *e;
  dw_token t[3];
  snprintf(data, sizeof data, "%s/old", dir);
  ck_assert_int_eq(dw_open(data, NULL, &e), DW_OK);
  ck_assert_int_eq(dw_upgrade_finish(e, NULL), DW_OK);
  ck_assert_int_eq(dw_add(e, NULL, "n", 1, 41, NULL, NULL, NULL), DW_OK);
  ck_assert_int_eq(dw_add(e, NULL, "n", 1, -3, NULL, NULL, NULL), DW_OK);
  ck_assert_int_eq(dw_add(e, NULL, "word", 4, 1, NULL, NULL, NULL), DW_OK);
  ck_assert_int_eq(dw_put(e, NULL, "set", 3, "5", 1, NULL), DW_OK);
  ck_assert_int_eq(dw_add(e, NULL, "set", 3, 1, NULL, NULL, NULL), DW_OK);
  ck_assert_int_eq(dw_add(e, NULL, "stock", 5, 10, NULL, NULL, NULL), DW_OK);
  for (int i = 0; i < 3; i++) {
    ck_assert_int_eq(dw_token_make(&t[i]), DW_OK);
    ck_assert_int_eq(dw_reserve(e, NULL, &t[i], "stock", 5, 2 + i, 600000, NULL), DW_OK);
  }
  ck_assert_int_eq(dw_confirm(e, NULL, &t[0], NULL), DW_OK);
  ck_assert_int_eq(dw_cancel(e, NULL, &t[1], NULL), DW_OK);
  save_node(e, data, file);
  ck_assert_int_eq(dw_close(e), DW_OK);

  done(tool(fmt("diverged show %s", file)));
  has("put \"n\" \"38\" (-3)");
  a.exe = "dabbawal-primary";
  snprintf(a.data, sizeof a.data, "%s/a", dir);
  daemon_start(&a);
  set(&a, "n", "100");
  set(&a, "word", "none");
  set(&a, "set", "70");
  set(&a, "stock", "50");
  done(tool(fmt("diverged replay %s --to 127.0.0.1:%d --dry-run", file, a.resp_port)));
  has("add 38 to \"n\": 100 would become 138");
  has("add 1 to \"word\": skipped, the current value is not an integer");
  is(&a, "n", "100");
  done(tool(fmt("diverged replay %s --to 127.0.0.1:%d", file, a.resp_port)));
  is(&a, "n", "138");
  is(&a, "word", "none");
  is(&a, "set", "6");
  is(&a, "stock", "58");
  char reply[200];
  resp_once(a.resp_port, reply, sizeof reply, "DW.UPGRADE FINISH");
  resp_once(a.resp_port, reply, sizeof reply, "DECRBY n 8");
  ck_assert_str_eq(reply, ":130");
  done(tool(fmt("wal dump %s", a.data)));
  has("put \"n\" \"130\" (-8)");
}
END_TEST

START_TEST(wrong_uses_say_what_is_wrong) {
  ck_assert_int_eq(tool("diverged list"), EXIT_CONFIG);
  ck_assert_int_eq(tool("diverged look x"), EXIT_CONFIG);
  has("list, show or replay");
  ck_assert_int_eq(tool("diverged replay x"), EXIT_CONFIG);
  has("--to HOST:PORT is needed");
  ck_assert_int_eq(tool("diverged list x --values"), EXIT_CONFIG);
  ck_assert_int_ne(tool(fmt("diverged show %s/nothing", dir)), EXIT_OK);
  ck_assert_int_eq(tool("rejoin 127.0.0.1:1 --timeout soon"), EXIT_CONFIG);
}
END_TEST

int main(void) {
  Suite *s = suite_create("diverged");
  TCase *t = tcase_create("diverged");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_set_timeout(t, 120);
  tcase_add_test(t, what_only_the_old_primary_had_is_listed_shown_and_written_again);
  tcase_add_test(t, what_format_2_has_is_written_again_as_users_know_it);
  tcase_add_test(t, writes_whose_tokens_the_new_history_has_are_left_out);
  tcase_add_test(t, deadlines_and_databases_are_kept_and_expiry_deletes_nothing_newer);
  tcase_add_test(t, a_reservation_counts_once_whichever_history_confirmed_it);
  tcase_add_test(t, counters_get_what_was_added_and_reservations_count_if_they_were_confirmed);
  tcase_add_test(t, wrong_uses_say_what_is_wrong);
  suite_add_tcase(s, t);
  return check_main(s);
}
