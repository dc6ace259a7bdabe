/* A replay copies one version of a diverged file, even if a node rewrites the file meanwhile. */
#include <stdio.h>
#include <unistd.h>

#include "dabbawal.h"
#include "engine/role/diverged.h"
#include "replication/cli/wal/replay_copy.h"
#include "tests/support/check_main.h"

#define BLOCKS 3u

static char path[400];
static int reads_until_rewrite;

/* The versions differ in the origin of their blocks. */
static void write_version(uint64_t origin_id) {
  static const uint8_t commit[] = {0, 1, 6, OP_PUT, 2, NS_USER, 'k', 1, 'v'};
  struct diverged_header h = {.from = {.epoch = 1}, .end = {.epoch = 1}, .reason = DIVERGED_CUT, .complete = true};
  uint8_t head[DIVERGED_HEADER_BYTES] = {0};
  FILE *file = fopen(path, "w");
  ck_assert(file && fwrite(head, sizeof head, 1, file) == 1);
  while (h.blocks < BLOCKS) {
    const struct block_header like = {.kind = BLOCK_COMMITS,
                                      .need = {.mode = 1, .ack = 2, .durability = 2},
                                      .epoch = 1,
                                      .first_lsn = ++h.end.lsn,
                                      .commit_count = 1,
                                      .origin_id = origin_id};
    struct wal_block *b;
    ck_assert_int_eq(wal_block_create(&like, commit, sizeof commit, 0, &b), DW_OK);
    block_header_seal(&b->h, &h.end.chain, b->bytes);
    ck_assert(fwrite(b->bytes, block_total_bytes(&b->h), 1, file) == 1);
    h.end.chain = b->h.chain;
    h.bytes += block_total_bytes(&b->h);
    h.commits = ++h.blocks;
    wal_block_unref(b);
  }
  diverged_header_encode(&h, head);
  ck_assert(fseek(file, 0, SEEK_SET) == 0 && fwrite(head, sizeof head, 1, file) == 1 && fclose(file) == 0);
}

/* Like a node, it replaces the file and fills the old one with zeros. */
static int read_after_rewrite(struct env_file *f, uint64_t off, void *bytes, size_t n, size_t *got) {
  struct env *env = env_posix();
  struct env_file *old;
  if (reads_until_rewrite-- == 0) {
    ck_assert_int_eq(env->ops->open(env, path, ENV_WRITE, &old), DW_OK);
    ck_assert_int_eq(unlink(path), 0);
    write_version(2);
    ck_assert_int_eq(wal_overwrite_file(env, old), DW_OK);
    env->ops->close(old);
  }
  return env->ops->pread(f, off, bytes, n, got);
}

static int copy_with_rewrite_before_read(int nth, struct replay_copy *copy) {
  struct env_ops ops = *env_posix()->ops;
  const char *tmp = getenv("TMPDIR");
  ops.pread = read_after_rewrite;
  snprintf(path, sizeof path, "%s/dw-replay-copy-%d.blocks", tmp && *tmp ? tmp : "/tmp", (int)getpid());
  write_version(1);
  reads_until_rewrite = nth;
  const int rc = replay_copy_open(&(struct env){&ops}, path, copy);
  ck_assert_int_eq(unlink(path), 0);
  return rc;
}

START_TEST(a_rewrite_before_the_header_is_read_gives_the_new_version) {
  struct replay_copy copy;
  struct diverged_header h;
  struct diverged_file *f;
  struct wal_block *b;
  ck_assert_msg(copy_with_rewrite_before_read(0, &copy) == DW_OK, "%s", dw_last_error());
  ck_assert_int_eq(diverged_open(env_posix(), copy.path, &h, &f), DW_OK);
  for (unsigned i = 0; i < BLOCKS; i++) {
    ck_assert_int_eq(diverged_next(f, &b), DW_OK);
    ck_assert_uint_eq(b->h.origin_id, 2);
    wal_block_unref(b);
  }
  ck_assert_int_eq(diverged_next(f, &b), DW_NOT_FOUND);
  diverged_close(f);
  replay_copy_close(&copy);
}
END_TEST

START_TEST(a_later_rewrite_is_an_error) {
  struct replay_copy copy;
  ck_assert_int_eq(copy_with_rewrite_before_read(_i, &copy), DW_STALE);
  replay_copy_close(&copy);
}
END_TEST

int main(void) {
  Suite *s = suite_create("replay_copy");
  TCase *t = tcase_create("replay_copy");
  tcase_add_test(t, a_rewrite_before_the_header_is_read_gives_the_new_version);
  tcase_add_loop_test(t, a_later_rewrite_is_an_error, 1, 1 + BLOCKS);
  suite_add_tcase(s, t);
  return check_main(s);
}
