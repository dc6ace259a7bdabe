/* Tests the commands of the CLI against running daemons and their data directories. */
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "replication/cli/commands.h"
#include "tests/integration/cli/programs_fixture.h"
#include "tests/support/await.h"
#include "tests/support/check_main.h"
#include "tests/support/daemons.h"
#include "tests/support/ports.h"
#include "wal/base/env.h"
#include "wal/format.h"

#define COMMAND(function, name)                                                                                        \
  static int function(int argc, char **argv) {                                                                         \
    return cli_run(name, argc, argv);                                                                                  \
  }
COMMAND(cli_audit, "audit")
COMMAND(cli_checksum, "checksum")
COMMAND(cli_export, "export")
COMMAND(cli_follow, "follow")
COMMAND(cli_forget, "forget")
COMMAND(cli_load, "load")
COMMAND(cli_new_identity, "new-identity")
COMMAND(cli_pause, "pause")
COMMAND(cli_promote, "promote")
COMMAND(cli_resume, "resume")
COMMAND(cli_status, "status")
COMMAND(cli_switchover, "switchover")
COMMAND(cli_upgrade, "upgrade")
COMMAND(cli_wal, "wal")

static const char index_text[] = "Package: a\nVersion: 1\nArchitecture: all\n\n"
                                 "Package: b\nVersion: 2\nArchitecture: amd64\nDescription: two\n lines\n";

/* Of a directory that is in use. */
static void await_checksum(const char *data, const char *want) {
  for (const double began_s = mono_s(); keep_waiting(began_s);) {
    ck_assert_int_eq(run("c", cli_checksum, data), EXIT_OK);
    if (strcmp(slurp("c.out"), want) == 0) return;
    nanosleep(&(struct timespec){.tv_nsec = 50000000}, NULL);
  }
  ck_abort_msg("%s: never %s but %s", data, want, slurp("c.out"));
}

/* What `status --json` of the node at this port says, awaited. */
static void await_status(int resp, const char *want) {
  for (const double began_s = mono_s(); keep_waiting(began_s);) {
    if (run("s", cli_status, fmt("%d --json", resp)) == EXIT_OK && strstr(slurp("s.out"), want)) return;
    nanosleep(&(struct timespec){.tv_nsec = 50000000}, NULL);
  }
  ck_abort_msg("the node never said %s: %s%s", want, slurp("s.out"), slurp("s.err"));
}

START_TEST(what_is_loaded_is_on_every_node_and_status_shows_it) {
  char line[400];
  pid_t p =
      start("p", run_primary, "--data p --listen 0 --resp 0 --http 0 --mode semi-sync --node-id 1 --region mumbai");
  int resp = port_of("p.err", "resp"), http = port_of("p.err", "http");
  pid_t f = start("f", run_follower,
                  fmt("--data f --primary %d --resp 0 --node-id 11 --region pune", port_of("p.err", "listen")));
  int follower = port_of("f.err", "resp");
  await_text("f.err", "(node 1)");
  await_status(resp, "\"state\":\"streaming\""); /* the primary counts the follower only after it has welcomed it */

  write_text("index", index_text);
  ck_assert_int_eq(run("l", cli_load, fmt("%d index --mode sync~1~applied", resp)), EXIT_OK);
  ck_assert_ptr_nonnull(strstr(slurp("l.out"), "loaded 2 records"));
  write_text("more.tsv", "k\tv\nbroken\n");
  ck_assert_int_eq(run("l", cli_load, fmt("%d more.tsv --pipeline 1", resp)), EXIT_RUNTIME);
  ck_assert_ptr_nonnull(strstr(slurp("l.out"), "loaded 1 records"));
  ck_assert_ptr_nonnull(strstr(slurp("l.err"), "more.tsv: line 2: no tab"));
  write_text("more.resp", "SET r 1\r\nNONSENSE\r\n");
  ck_assert_int_eq(run("l", cli_load, fmt("%d more.resp", resp)), EXIT_RUNTIME);
  ck_assert_ptr_nonnull(strstr(slurp("l.err"), "command 2: ERR unknown command"));
  ck_assert_int_eq(run("l", cli_load, fmt("%d index", follower)), EXIT_RUNTIME);
  ck_assert_ptr_nonnull(strstr(slurp("l.err"), "READONLY"));
  ck_assert_ptr_nonnull(strstr(slurp("l.err"), fmt("primary=127.0.0.1:%d", resp))); /* the port that was bound for it */
  ck_assert_int_eq(line_count("l.err"), 1);

  write_text("last.resp", "DW.MODE SYNC 1 APPLIED\r\nSET last 1\r\n"); /* then the follower has everything */
  ck_assert_int_eq(run("l", cli_load, fmt("%d last.resp", resp)), EXIT_OK);
  ck_assert_int_eq(run("c", cli_checksum, fmt("%d", resp)), EXIT_OK);
  snprintf(line, sizeof line, "%.300s", slurp("c.out"));
  ck_assert_msg(strncmp(line, "5 5 ", 4) == 0, "%s", line);
  ck_assert_int_eq(run("c", cli_checksum, fmt("%d", follower)), EXIT_OK);
  ck_assert_str_eq(slurp("c.out"), line);
  await_checksum("p", line);
  await_checksum("f", line);

  for (int i = 0; i < 2; i++) { /* the RESP and the HTTP port give the same */
    ck_assert_int_eq(run("s", cli_status, fmt("%d", i ? http : resp)), EXIT_OK);
    ck_assert_msg(strstr(slurp("s.out"), " (mumbai)  epoch 1  mode semi-sync, acks 1, level durable") != NULL, "%s",
                  slurp("s.out"));
    ck_assert_ptr_nonnull(strstr(slurp("s.out"), "written 5  durable 5  commit 5  applied 5"));
    ck_assert_ptr_nonnull(strstr(slurp("s.out"), "  pune  "));
    ck_assert_ptr_nonnull(strstr(slurp("s.out"), fmt(", clients connect to 127.0.0.1:%d; term 0\n", resp)));
  }
  ck_assert_int_eq(run("s", cli_status, fmt("%d --json", follower)), EXIT_OK);
  ck_assert_ptr_nonnull(strstr(slurp("s.out"), "\"role\":\"follower\""));
  pid_t w = start("w", cli_status, fmt("%d --watch", resp));
  await_text("w.out", "primary 127.0.0.1:");
  kill(w, SIGINT);
  ck_assert_int_eq(finish(w), -SIGINT);
  stop(f);
  stop(p);
  ck_assert_int_eq(run("s", cli_status, fmt("%d", resp)), EXIT_RUNTIME);
  ck_assert_ptr_nonnull(strstr(slurp("s.err"), "Connection refused"));
}
END_TEST

static void await_records(int port, int count) {
  char want[20];
  snprintf(want, sizeof want, "%d ", count);
  for (const double began_s = mono_s(); keep_waiting(began_s);) {
    ck_assert_int_eq(run("c", cli_checksum, fmt("%d", port)), EXIT_OK);
    if (strncmp(slurp("c.out"), want, strlen(want)) == 0) return;
    nanosleep(&(struct timespec){.tv_nsec = 50000000}, NULL);
  }
  ck_abort_msg("never %d records: %s", count, slurp("c.out"));
}

START_TEST(what_comes_slowly_is_loaded_at_once_and_ctrl_c_says_how_far) {
  pid_t p = start("p", run_primary, "--data p --listen 0 --resp 0");
  int resp = port_of("p.err", "resp");
  ck_assert_int_eq(mkfifo("pipe", 0600), 0);
  int fd = open("pipe", O_RDWR | O_CLOEXEC);
  ck_assert_int_ge(fd, 0);
  pid_t l = start("l", cli_load, fmt("%d pipe", resp));
  ck_assert_int_eq(write(fd, "a\t1\nb\t2\nc\t", 10), 10);
  await_records(resp, 2);
  ck_assert_int_eq(write(fd, "3\nd\t4", 5), 5);
  await_records(resp, 3);
  kill(l, SIGINT);
  ck_assert_int_eq(finish(l), 128 + SIGINT);
  ck_assert_ptr_nonnull(strstr(slurp("l.out"), "loaded 3 records"));
  ck_assert_ptr_nonnull(strstr(slurp("l.out"), "the last reply was for line 3\n"));

  l = start("l", cli_load, fmt("%d pipe --format tsv", resp));
  ck_assert_int_eq(write(fd, "e\t5\n", 4), 4);
  await_records(resp, 4);
  stop(p); /* nothing is in flight, and it is noticed all the same */
  ck_assert_int_eq(finish(l), EXIT_RUNTIME);
  ck_assert_ptr_nonnull(strstr(slurp("l.err"), "closed the connection"));
  close(fd);
}
END_TEST

START_TEST(load_knows_formats_by_name_and_says_what_it_took) {
  pid_t p = start("p", run_primary, "--data p --listen 0 --resp 0");
  int resp = port_of("p.err", "resp");
  write_text("DATA.TSV", "Name: is a key\tv\n");
  ck_assert_int_eq(run("l", cli_load, fmt("%d DATA.TSV", resp)), EXIT_OK);
  write_text("x.txt", "k v\n");
  ck_assert_int_eq(run("l", cli_load, fmt("%d x.txt", resp)), EXIT_RUNTIME);
  ck_assert_ptr_nonnull(strstr(slurp("l.err"), "--format tsv, csv, jsonl or resp"));
  ck_assert_int_eq(line_count("l.err"), 2);
  write_text("x.tsv.gz", "PK\3\4 what is in it counts");
  ck_assert_int_eq(run("l", cli_load, fmt("%d x.tsv.gz", resp)), EXIT_RUNTIME);
  ck_assert_ptr_nonnull(strstr(slurp("l.err"), "x.tsv.gz: the file is in zip format"));
  stop(p);
}
END_TEST

START_TEST(load_stores_csv_rows_with_a_prefix_and_a_ttl) {
  pid_t p = start("p", run_primary, "--data p --listen 0 --resp 0");
  int resp = port_of("p.err", "resp");
  write_text("x.csv", "id;city\r\n1;\xd0\xe8\xec\r\n2;Pune\r\n");
  ck_assert_int_eq(run("l", cli_load, fmt("%d x.csv --value city --key-prefix c: --ttl 1h --encoding cp1251", resp)),
                   EXIT_OK);
  ck_assert_int_eq(run("l", cli_load, fmt("%d x.csv --hash --key-prefix h: --ttl 1h --pipeline 1", resp)), EXIT_OK);
  ck_assert_ptr_nonnull(strstr(slurp("l.out"), "loaded 2 records"));
  ck_assert_int_eq(run("l", cli_load, fmt("%d x.csv --encoding utf-8", resp)), EXIT_RUNTIME);
  ck_assert_ptr_nonnull(strstr(slurp("l.err"), "byte 11 is not valid in the encoding utf-8"));
  ck_assert_int_eq(run("l", cli_load, fmt("%d x.csv --ttl 60 --encoding none --delimiter ab", resp)), EXIT_CONFIG);
  ck_assert_int_eq(line_count("l.err"), 3);
  ck_assert_int_eq(run("e", cli_export, fmt("%d --format jsonl", resp)), EXIT_OK);
  static const char *const lines[] = {
      "\"c:1\",\"type\":\"string\",\"expires_ms\":", "\"value\":\"Рим\"",
      "\"h:2\",\"type\":\"hash\",\"expires_ms\":", "\"field\":\"city\",\"value\":\"Pune\""};
  for (size_t i = 0; i < sizeof lines / sizeof *lines; i++)
    ck_assert_msg(strstr(slurp("e.out"), lines[i]), "%s", slurp("e.out"));
  stop(p);
}
END_TEST

static const char *segment_path(void) {
  static char path[300];
  FILE *p = popen("ls p/wal-000001/*.wal", "r");
  ck_assert_ptr_nonnull(fgets(path, sizeof path, p));
  pclose(p);
  path[strcspn(path, "\n")] = 0;
  return path;
}

START_TEST(a_record_that_a_fenced_primary_has_logged_is_in_doubt_not_refused) {
  static const char answer[] = "+OK\r\n" /* for DW.BULK */
                               "-FENCED epoch=9 primary=unknown INDOUBT lsn=1: logged here, not acknowledged\r\n";
  int port, fd = listen_somewhere(&port);
  char asked[200];
  write_text("one.tsv", "k\tv\n");
  pid_t l = start("l", cli_load, fmt("127.0.0.1:%d one.tsv", port));
  const int loader = accept(fd, NULL, NULL), probe = accept(fd, NULL, NULL); /* it asks whether the server is a shard */
  ck_assert_int_gt(recv(probe, asked, sizeof asked, 0), 0);
  ck_assert_int_eq(send(probe, "$-1\r\n", 5, MSG_NOSIGNAL), 5);
  close(probe);
  ck_assert_int_gt(recv(loader, asked, sizeof asked, 0), 0);
  ck_assert_int_eq(send(loader, answer, sizeof answer - 1, MSG_NOSIGNAL), sizeof answer - 1);
  ck_assert_int_eq(finish(l), EXIT_RUNTIME);
  ck_assert_ptr_nonnull(strstr(slurp("l.out"), "loaded 0 records"));
  ck_assert_ptr_nonnull(strstr(slurp("l.out"), "; 1 in doubt"));
  close(loader);
  close(fd);
}
END_TEST

START_TEST(a_log_is_verified_and_dumped_alive_dead_and_damaged) {
  pid_t p = start("p", run_primary, "--data p --listen 0 --resp 0");
  write_text("index", index_text);
  ck_assert_int_eq(run("l", cli_load, fmt("%d index --pipeline 1", port_of("p.err", "resp"))), EXIT_OK);
  ck_assert_int_eq(run("v", cli_wal, "verify p"), EXIT_OK); /* alive */
  ck_assert_ptr_nonnull(strstr(slurp("v.out"), "commits 2"));
  ck_assert_ptr_nonnull(strstr(slurp("v.out"), "sound: up to LSN 2"));
  kill(p, SIGKILL);
  ck_assert_int_eq(finish(p), -SIGKILL);
  ck_assert_int_eq(run("v", cli_wal, "verify p/wal-000001"), EXIT_OK); /* dead, and the log itself */
  ck_assert_int_eq(run("d", cli_wal, "dump p"), EXIT_OK);
  ck_assert_ptr_nonnull(
      strstr(slurp("d.out"), "  1 put \"a/1/all\" \"Package: a\\nVersion: 1\\nArchitecture: all\\n\"\n"));
  ck_assert_ptr_nonnull(
      strstr(slurp("d.out"), "\"Package: b\\nVersion: 2\\nArchitecture: amd64\\nDescription: two\\n line\"... "));
  ck_assert_int_eq(run("d", cli_wal, "dump p --from 2 --values"), EXIT_OK);
  ck_assert_ptr_null(strstr(slurp("d.out"), "  1 put"));
  ck_assert_ptr_nonnull(strstr(slurp("d.out"), "Description: two\\n lines\\n\"\n"));
  unlink("p/NODE");
  ck_assert_int_eq(run("v", cli_wal, "verify p"), EXIT_OK); /* the newest generation */

  FILE *f = fopen(segment_path(), "r+"); /* a byte of the first block's header, with blocks and marks behind it */
  fseek(f, 4096 + 300, SEEK_SET);
  fputc(0x55, f);
  fclose(f);
  ck_assert_msg(run("v", cli_wal, "verify p") == EXIT_BAD_DATA, "%s%s", slurp("v.err"), slurp("v.out"));
  ck_assert_ptr_nonnull(strstr(slurp("v.err"), segment_path()));
  ck_assert_ptr_nonnull(strstr(slurp("v.err"), "offset"));
  ck_assert_int_eq(line_count("v.err"), 1);
}
END_TEST

START_TEST(dump_from_an_lsn_begins_there_even_inside_a_block) {
  pid_t p = start("p", run_primary, "--data p --listen 0 --resp 0");
  FILE *f = fopen("many.tsv", "w");
  for (int i = 1; i <= 300; i++) fprintf(f, "k%d\tv\n", i);
  fclose(f);
  ck_assert_int_eq(run("l", cli_load, fmt("%d many.tsv --pipeline 300", port_of("p.err", "resp"))), EXIT_OK);
  stop(p);
  for (int from = 145; from <= 155; from++) {
    char before[20], first[20];
    snprintf(before, sizeof before, "\n  %d put", from - 1);
    snprintf(first, sizeof first, "\n  %d put", from);
    ck_assert_int_eq(run("d", cli_wal, fmt("dump p --from=%d", from)), EXIT_OK);
    ck_assert_ptr_nonnull(strstr(slurp("d.out"), first));
    ck_assert_ptr_null(strstr(slurp("d.out"), before));
  }
}
END_TEST

/* A byte of the block that stands at `off` or behind it; marks stand anywhere between, and need no peer. */
static void damage(const char *path, uint64_t off) {
  uint8_t head[WAL_BLOCK_HEADER_BYTES];
  struct block_header h;
  struct mark_frame m;
  uint64_t at = WAL_SEGMENT_HEADER_BYTES;
  int fd = open(path, O_RDWR);
  for (;;) {
    ck_assert_int_eq(pread(fd, head, sizeof head, (off_t)at), sizeof head);
    bool mark = mark_decode(head, &m);
    ck_assert_msg(mark || block_header_decode(head, &h) == DW_OK, "no block at offset %llu", (unsigned long long)at);
    uint64_t end = at + (mark ? WAL_MARK_BYTES : block_total_bytes(&h));
    if (!mark && end > off) break;
    at = end;
  }
  at += WAL_BLOCK_HEADER_BYTES + 2; /* the header stays, so that one can walk over it */
  ck_assert_int_eq(pread(fd, head, 1, (off_t)at), 1);
  head[0] ^= 0x20;
  ck_assert_int_eq(pwrite(fd, head, 1, (off_t)at), 1);
  close(fd);
}

START_TEST(damage_is_named_with_who_could_repair_it_and_then_repaired) {
  pid_t p = start("p", run_primary, "--data p --listen 0 --resp 0 --segment-bytes 64KiB --mode sync");
  int listen = port_of("p.err", "listen"), resp = port_of("p.err", "resp");
  pid_t f = start("f", run_follower, fmt("--data f --primary %d --listen 0 --segment-bytes 64KiB", listen));
  await_status(resp, "\"takes_writes\":true");
  FILE *many = fopen("many.tsv", "w");
  for (int i = 1; i <= 1500; i++) fprintf(many, "k%d\t%d-%d-%d\n", i, i * 7919, i * 104729, i * 1299709);
  fclose(many);
  ck_assert_int_eq(run("l", cli_load, fmt("%d many.tsv --pipeline 4", resp)), EXIT_OK);
  stop(f);
  ck_assert_int_eq(run("v", cli_wal, "verify f"), EXIT_OK);
  damage("f/wal-000001/00000000000000000001-00000001.wal", 4096 + 2000);
  damage("f/wal-000001/00000000000000000001-00000001.wal", 4096 + 9000);

  ck_assert_int_eq(run("v", cli_wal, "verify f"), EXIT_BAD_DATA);
  ck_assert_ptr_nonnull(strstr(slurp("v.out"), "damage: 00000000000000000001-00000001.wal: offset "));
  ck_assert_ptr_nonnull(strstr(slurp("v.out"), "--repair-from HOST:PORT to check"));
  ck_assert_int_eq(run("v", cli_wal, fmt("verify f --repair-from 127.0.0.1:%d", listen)), EXIT_BAD_DATA);
  ck_assert_msg(strstr(slurp("v.out"), fmt("could be repaired from 127.0.0.1:%d: ", listen)) != NULL, "%s",
                slurp("v.out"));
  ck_assert_int_eq(run("v", cli_wal, "verify f"), EXIT_BAD_DATA); /* nothing was changed */

  /* Nobody there; a node of another cluster; in use; no data directory. */
  ck_assert_int_eq(run("r", cli_wal, "repair f --from 1"), EXIT_BAD_DATA);
  ck_assert_msg(strstr(slurp("r.out"), "can't be repaired: 127.0.0.1:1: cannot connect: Connection refused"), "%s",
                slurp("r.out"));
  pid_t other = start("o", run_primary, "--data o --listen 0");
  ck_assert_int_eq(run("r", cli_wal, fmt("repair f --from %d", port_of("o.err", "listen"))), EXIT_BAD_DATA);
  ck_assert_ptr_nonnull(strstr(slurp("r.out"), "but the receiving node belongs to cluster"));
  ck_assert_int_eq(run("r", cli_wal, fmt("repair o --from %d", listen)), EXIT_LOCKED);
  ck_assert_int_eq(run("r", cli_wal, fmt("repair f/wal-000001 --from %d", listen)), EXIT_CONFIG);
  stop(other);

  ck_assert_int_eq(run("r", cli_wal, fmt("repair f --from 1,%d", listen)), EXIT_OK);
  ck_assert_ptr_nonnull(strstr(slurp("r.out"), "1 damaged segments repaired, 0 left"));
  ck_assert_int_eq(run("v", cli_wal, "verify f"), EXIT_OK);
  ck_assert_int_eq(run("r", cli_wal, fmt("repair f --from %d", listen)), EXIT_OK);
  ck_assert_ptr_nonnull(strstr(slurp("r.out"), "0 damaged segments repaired, 0 left"));
  stop(p);
}
END_TEST

static void succeeds(program main_fn, const char *line, const char *says) {
  ck_assert_msg(run("x", main_fn, line) == EXIT_OK, "%s: %s", line, slurp("x.err"));
  ck_assert_msg(strstr(slurp("x.out"), says) != NULL, "%s: %s", line, slurp("x.out"));
}

static void fails(program main_fn, const char *line, const char *says) {
  ck_assert_msg(run("x", main_fn, line) == EXIT_RUNTIME, "%s: %s", line, slurp("x.out"));
  ck_assert_msg(strstr(slurp("x.err"), says) != NULL, "%s: %s", line, slurp("x.err"));
  ck_assert_int_eq(line_count("x.err"), 1);
}

START_TEST(the_tool_hands_over_lets_follow_and_promotes) {
  int at_a = test_pick_port(), at_b = test_pick_port();
  pid_t a = start("a", run_primary,
                  fmt("--data a --listen 127.0.0.1:%d --peers 127.0.0.1:%d --resp 0 --mode sync", at_a, at_b));
  int ra = port_of("a.err", "resp");
  pid_t b = start(
      "b", run_follower,
      fmt("--data b --primary 127.0.0.1:%d --listen 127.0.0.1:%d --peers 127.0.0.1:%d --resp 0", at_a, at_b, at_a));
  int rb = port_of("b.err", "resp");
  await_status(ra, "\"takes_writes\":true");
  write_text("index", index_text);
  ck_assert_int_eq(run("l", cli_load, fmt("%d index", ra)), EXIT_OK);

  fails(cli_switchover, fmt("%d %d", rb, ra), "is a follower, not the primary");
  fails(cli_switchover, fmt("%d 1", ra), "127.0.0.1:1");
  succeeds(cli_switchover, fmt("%d %d --timeout 20000", ra, rb), "OK epoch=");
  await_status(rb, "\"role\":\"primary\"");
  await_status(ra, "\"primary_state\":\"streaming\"");
  write_text("more.tsv", "k\tv\n");
  ck_assert_int_eq(run("l", cli_load, fmt("%d more.tsv", rb)), EXIT_OK);
  ck_assert_int_eq(run("l", cli_load, fmt("%d more.tsv", ra)), EXIT_RUNTIME);
  ck_assert_ptr_nonnull(strstr(slurp("l.err"), "READONLY"));
  fails(cli_promote, fmt("%d", rb), "primary");

  succeeds(cli_follow, fmt("%d nobody", ra), "OK");
  await_status(ra, "\"primary\":\"\",\"primary_state\":\"disconnected\"");
  succeeds(cli_follow, fmt("%d 127.0.0.1:%d", ra, at_b), "OK");
  await_status(ra, "\"primary_state\":\"streaming\"");
  AWAIT("the age of its data, which --max-lag needs", status_number(ra, "staleness_ms") >= 0);

  kill(b, SIGKILL);
  ck_assert_int_eq(finish(b), -SIGKILL);
  fails(cli_promote, fmt("%d --max-lag 1", ra), "old"); /* nobody tells how old its data is */
  succeeds(cli_promote, fmt("%d --max-lag 86400000 --timeout 20000", ra), "OK epoch=");
  await_status(ra, "\"term\":2,");
  await_status(ra, "\"writable\":true");
  fails(cli_forget, fmt("%d 77", ra), "no follower 77 is known here");
  stop(a);
}
END_TEST

START_TEST(the_tool_shows_who_holds_a_new_format_up_and_has_the_last_word) {
  const int peer = test_pick_port();
  pid_t a = start("a", run_primary, fmt("--data a --listen 127.0.0.1:0 --peers 127.0.0.1:%d --resp 0", peer));
  const int ra = port_of("a.err", "resp");
  succeeds(cli_upgrade, fmt("%d", ra), "the log and the store use format 1; this node reads up to format 3\n");
  ck_assert_ptr_nonnull(
      strstr(slurp("x.out"), fmt("node unknown at 127.0.0.1:%d: has never answered  BLOCKS THE UPGRADE\n", peer)));
  succeeds(cli_status, fmt("%d", ra), "the upgrade to the next format waits for the node at 127.0.0.1:");
  succeeds(cli_upgrade, fmt("finish %d", ra), "OK format=2 lsn=1\nThis cannot be undone");
  succeeds(cli_upgrade, fmt("finish %d", ra), "OK format=2 lsn=0\n"); /* it was done */
  succeeds(cli_upgrade, fmt("%d", ra), "\nThe upgrade to format 2 is complete.\n");
  await_status(ra, "\"upgrade_done\":true,\"upgrade_waits_for\":\"\"");
  stop(a);
}
END_TEST

START_TEST(a_copied_directory_gets_an_identity_of_its_own) {
  pid_t a = start("a", run_primary, "--data a --listen 127.0.0.1:0 --resp 0");
  port_of("a.err", "resp");
  ck_assert_int_eq(run("x", cli_new_identity, "a"), EXIT_LOCKED);
  stop(a);
  succeeds(cli_new_identity, "a", "the node id of a was changed from ");
  a = start("a", run_primary, "--data a --listen 127.0.0.1:0 --resp 0");
  port_of("a.err", "resp");
  stop(a);
}
END_TEST

START_TEST(wrong_usage_of_the_tool_is_exit_code_2) {
  static const struct {
    program main_fn;
    const char *line, *says;
    int code, lines;
  } wrong[] = {
      {cli_wal, "verify", "too few arguments", EXIT_CONFIG, 1},
      {cli_wal, "repear d", "unknown command 'repear'", EXIT_CONFIG, 1},
      {cli_wal, "repair d", "--from HOST:PORT is needed", EXIT_CONFIG, 1},
      {cli_wal, "repair d --from 1 --values", "belongs to a different subcommand", EXIT_CONFIG, 1},
      {cli_wal, "verify d --from 1", "belongs to a different subcommand", EXIT_CONFIG, 1},
      {cli_wal, "dump d --from x", "--from: 'x' is not an LSN", EXIT_CONFIG, 1},
      {cli_wal, "dump d --from", "--from: needs a value", EXIT_CONFIG, 1},
      {cli_new_identity, "nowhere", "nowhere", EXIT_RUNTIME, 1},
      {cli_forget, "1 x/y", "'x/y' is not a node id or name", EXIT_CONFIG, 1},
      {cli_upgrade, "fnish 1", "unknown command 'fnish'", EXIT_CONFIG, 1},
      {cli_upgrade, "1", "Connection refused", EXIT_RUNTIME, 1},
      {cli_wal, "verify nowhere", "nowhere: no such directory", EXIT_RUNTIME, 1},
      {cli_wal, "verify .", "not a dabbawal data directory or log directory", EXIT_RUNTIME, 1},
      {cli_status, "a:b:c", "brackets", EXIT_CONFIG, 1},
      {cli_status, "1 2 --wath", "unknown option --wath", EXIT_CONFIG, 2},
      {cli_load, "1 nothing", "can't open nothing", EXIT_RUNTIME, 1},
      {cli_load, "1 .", ". is a directory", EXIT_RUNTIME, 1},
      {cli_load, "1 x --format=xml --pipeline=0", "is not csv, jsonl, deb822, tsv or resp", EXIT_CONFIG, 2},
      {cli_checksum, "nohost", "host:port", EXIT_CONFIG, 1},
      {cli_promote, "", "too few arguments", EXIT_CONFIG, 1},
      {cli_promote, "1 --max-lag 0", "--max-lag: '0' is not a duration", EXIT_CONFIG, 1},
      {cli_promote, "1 --timeout=soon", "--timeout: 'soon' is not a duration", EXIT_CONFIG, 1},
      {cli_promote, "1 --force=yes", "--force: takes no value", EXIT_CONFIG, 1},
      {cli_promote, "1", "Connection refused", EXIT_RUNTIME, 1},
      {cli_switchover, "1", "too few arguments", EXIT_CONFIG, 1},
      {cli_switchover, "1 2 3", "unexpected argument '3'", EXIT_CONFIG, 1},
      {cli_switchover, "1 2 --timeout 86400001", "--timeout: '86400001'", EXIT_CONFIG, 1},
      {cli_switchover, "1 a:b:c", "brackets", EXIT_CONFIG, 1},
      {cli_switchover, "1 2", "Connection refused", EXIT_RUNTIME, 1},
      {cli_follow, "1", "too few arguments", EXIT_CONFIG, 1},
      {cli_follow, "1 a:b:c", "brackets", EXIT_CONFIG, 1},
      {cli_follow, "1 nobody", "Connection refused", EXIT_RUNTIME, 1},
      {cli_pause, "--cluster-name c", "--coordinator and --cluster-name are required", EXIT_CONFIG, 1},
      {cli_resume, "--coordinator=etcd://127.0.0.1:1 --cluster-name=c", "onnect", EXIT_RUNTIME, 1},
      {cli_audit, "look f", "unknown command 'look': expected verify", EXIT_CONFIG, 1},
      {cli_audit, "verify nothing", "nothing", EXIT_RUNTIME, 1},
  };
  for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++) {
    ck_assert_msg(run("x", wrong[i].main_fn, wrong[i].line) == wrong[i].code, "%s: %s", wrong[i].line, slurp("x.err"));
    ck_assert_msg(strstr(slurp("x.err"), wrong[i].says) != NULL, "%s: %s", wrong[i].line, slurp("x.err"));
    ck_assert_msg(line_count("x.err") == wrong[i].lines, "%s: %s", wrong[i].line, slurp("x.err"));
  }
}
END_TEST

int main(void) {
  Suite *s = suite_create("cli_tools");
  TCase *t = tcase_create("tools");
  tcase_add_checked_fixture(t, setup, teardown);
  tcase_set_timeout(t, 120);
  tcase_add_test(t, what_is_loaded_is_on_every_node_and_status_shows_it);
  tcase_add_test(t, what_comes_slowly_is_loaded_at_once_and_ctrl_c_says_how_far);
  tcase_add_test(t, load_knows_formats_by_name_and_says_what_it_took);
  tcase_add_test(t, load_stores_csv_rows_with_a_prefix_and_a_ttl);
  tcase_add_test(t, a_record_that_a_fenced_primary_has_logged_is_in_doubt_not_refused);
  tcase_add_test(t, a_log_is_verified_and_dumped_alive_dead_and_damaged);
  tcase_add_test(t, dump_from_an_lsn_begins_there_even_inside_a_block);
  tcase_add_test(t, damage_is_named_with_who_could_repair_it_and_then_repaired);
  tcase_add_test(t, the_tool_hands_over_lets_follow_and_promotes);
  tcase_add_test(t, the_tool_shows_who_holds_a_new_format_up_and_has_the_last_word);
  tcase_add_test(t, a_copied_directory_gets_an_identity_of_its_own);
  tcase_add_test(t, wrong_usage_of_the_tool_is_exit_code_2);
  suite_add_tcase(s, t);
  return check_main(s);
}
