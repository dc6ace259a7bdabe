/* Checks that every entry of the command table is complete, and that docs/reference/commands.md matches the table. Run
 * with DW_WRITE_DOCS=1 to regenerate that page. */
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/server/resp/access/command_catalog.h"
#include "tests/support/check_main.h"
#include "tests/support/doc.h"

static void check_text(const char *command, const char *what, const char *text) {
  ck_assert_msg(text && *text, "%s has no %s", command, what);
  ck_assert_msg(text[strlen(text) - 1] == '.', "%s: the %s does not end with a period: %s", command, what, text);
}

START_TEST(test_every_command_is_documented) {
  ck_assert_uint_lt(catalog()->count, ACL_COMMANDS_MAX);
  for (size_t i = 0; i < resp_command_count(); i++) {
    const struct cmd_spec *s = resp_command(i);
    ck_assert_ptr_eq(resp_find((const uint8_t *)s->name, s->name_n), s);
    ck_assert_uint_eq(strlen(s->name), s->name_n);
    ck_assert_int_ne(s->arity, 0);
    ck_assert_ptr_nonnull(s->fn);
    ck_assert_msg(s->rights, "%s has no required permissions", s->name);
    ck_assert_msg(s->group && *s->group && s->args && s->differs, "%s", s->name);
    check_text(s->name, "summary", s->summary);
    if (*s->differs) check_text(s->name, "difference", s->differs);
    ck_assert_msg(*s->args || s->arity == 1 || strcmp(s->name, "quit") == 0, "%s takes arguments but has no synopsis",
                  s->name);
    ck_assert_msg(!s->first_key || s->key_step, "%s", s->name);
    for (size_t k = 0; s->subs && k < s->subs->count; k++) {
      const struct subcommand *sub = &s->subs->at[k];
      check_text(sub->name, "summary", sub->summary);
      ck_assert_ptr_nonnull(sub->fn);
      ck_assert_msg(sub->rights, "%s %s has no required permissions", s->name, sub->name);
      ck_assert_msg(sub->arity == 2  ? !*sub->args
                    : sub->arity < 0 ? *sub->args
                                     : sub->arity > 2 && *sub->args,
                    "%s %s: arity %d, arguments '%s'", s->name, sub->name, sub->arity, sub->args);
    }
  }
}
END_TEST

/* ---- the document ---------------------------------------------------------------------------------- */

static void upper(FILE *f, const char *word) {
  for (; *word; word++) fputc(toupper((unsigned char)*word), f);
}

static void write_row(FILE *f, const struct cmd_spec *s) {
  fputs("| `", f);
  upper(f, s->name);
  if (*s->args && !s->subs) {
    fputc(' ', f);
    doc_cell(f, s->args);
  }
  fputs("` | ", f);
  doc_cell(f, s->summary);
  for (size_t k = 0; s->subs && k < s->subs->count; k++) {
    fputs(k ? ", `" : " Subcommands: `", f);
    upper(f, s->subs->at[k].name);
    fputc('`', f);
  }
  fputs(s->subs ? ". | " : " | ", f);
  doc_cell(f, s->differs);
  fputs(" |\n", f);
}

static const char introduction[] =
    "# Redis commands\n"
    "\n"
    "This page lists every command that a node accepts from Redis clients, over RESP2 or RESP3.\n"
    "If the last column is empty, the command replies as it does in Redis 7.0. Commands that start\n"
    "with `DW.` exist only in dabbawal. To move an application from Redis, start with\n"
    "[Migrating from Redis](../guides/from-redis.md).\n"
    "\n"
    "A running node returns the same descriptions. `COMMAND DOCS` describes a command, and `HELP`\n"
    "after a command that has subcommands describes each subcommand:\n"
    "\n"
    "```text\n"
    "COMMAND DOCS SET\n"
    "CLIENT HELP\n"
    "```\n"
    "\n"
    "In the tables, brackets mark optional arguments, and a vertical bar separates alternatives.\n"
    "A commit is an atomic write to the write-ahead log (WAL). Its log sequence number (LSN) is\n"
    "its position in that log. A follower is what Redis calls a replica.\n";

/* One section for each value of cmd_spec.group. */
static const struct {
  const char *group, *title;
} sections[] = {{"string", "Strings and counters"},
                {"bitmap", "Bitmaps"},
                {"hash", "Hashes"},
                {"list", "Lists"},
                {"set", "Sets"},
                {"sorted-set", "Sorted sets"},
                {"stream", "Streams"},
                {"geo", "Geo"},
                {"hyperloglog", "HyperLogLog"},
                {"generic", "Keys, expiry and WAIT"},
                {"transactions", "Transactions"},
                {"scripting", "Lua scripts"},
                {"pubsub", "Pub/Sub"},
                {"connection", "Connections"},
                {"server", "Server administration"},
                {"sentinel", "Sentinel"},
                {"cluster", "Redis Cluster"},
                {"dabbawal", "Commands that exist only in dabbawal"}};

static char *expected(void) {
  char *text = NULL;
  size_t n = 0, rows = 0;
  FILE *f = open_memstream(&text, &n);
  ck_assert_ptr_nonnull(f);
  fputs(introduction, f);
  for (size_t k = 0; k < sizeof sections / sizeof *sections; k++) {
    fprintf(f, "\n## %s\n\n| Command | Description | Differences from Redis |\n|---|---|---|\n", sections[k].title);
    for (size_t i = 0; i < resp_command_count(); i++) {
      if (strcmp(resp_command(i)->group, sections[k].group) != 0) continue;
      write_row(f, resp_command(i));
      rows++;
    }
  }
  fclose(f);
  ck_assert_msg(rows == resp_command_count(), "a command's group has no section on the reference page");
  return text;
}

START_TEST(test_reference_page_matches_the_table) {
  char *should = expected();
  doc_check("reference/commands.md", should);
  free(should);
}
END_TEST

START_TEST(test_a_number_argument_must_be_present_canonical_and_in_range) {
  const uint8_t *argv[] = {(const uint8_t *)"7", (const uint8_t *)"-1", (const uint8_t *)"07"};
  const struct cmd cmd = {3, argv, (size_t[]){1, 2, 2}};
  uint64_t v = 0;
  ck_assert(!cmd_number(&cmd, 0, 8, 9, &v) && !cmd_number(&cmd, 0, 0, 6, &v));
  for (size_t i = 1; i <= cmd.argc; i++) ck_assert(!cmd_number(&cmd, i, 0, UINT64_MAX, &v));
  ck_assert_uint_eq(v, 0);
  ck_assert(cmd_number(&cmd, 0, 7, 7, &v));
  ck_assert_uint_eq(v, 7);
}
END_TEST

int main(void) {
  Suite *s = suite_create("cmd_resp_table");
  TCase *t = tcase_create("table");
  tcase_add_test(t, test_every_command_is_documented);
  tcase_add_test(t, test_reference_page_matches_the_table);
  tcase_add_test(t, test_a_number_argument_must_be_present_canonical_and_in_range);
  suite_add_tcase(s, t);
  return check_main(s);
}
