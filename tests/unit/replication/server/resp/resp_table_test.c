/* The table of commands is complete, and docs/reference/commands.md says what it says. DW_WRITE_DOCS=1 writes that file
 * anew. */
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "replication/server/resp/command_catalog.h"
#include "tests/support/check_main.h"
#include "tests/support/doc.h"

static void check_text(const char *command, const char *what, const char *text) {
  ck_assert_msg(text && *text, "%s has no %s", command, what);
  ck_assert_msg(text[strlen(text) - 1] == '.', "%s: the %s is no sentence: %s", command, what, text);
}

START_TEST(test_every_command_says_what_it_is) {
  ck_assert_uint_lt(catalog()->count, ACL_COMMANDS_MAX);
  for (size_t i = 0; i < resp_command_count(); i++) {
    const struct cmd_spec *s = resp_command(i);
    ck_assert_ptr_eq(resp_find((const uint8_t *)s->name, s->name_n), s);
    ck_assert_uint_eq(strlen(s->name), s->name_n);
    ck_assert_int_ne(s->arity, 0);
    ck_assert_ptr_nonnull(s->fn);
    ck_assert_msg(s->rights, "%s does not say who may", s->name);
    ck_assert_msg(s->group && *s->group && s->args && s->differs, "%s", s->name);
    check_text(s->name, "summary", s->summary);
    if (*s->differs) check_text(s->name, "difference", s->differs);
    ck_assert_msg(*s->args || s->arity == 1 || strcmp(s->name, "quit") == 0, "%s takes arguments and names none",
                  s->name);
    ck_assert_msg(!s->first_key || s->key_step, "%s", s->name);
    for (size_t k = 0; s->subs && k < s->subs->count; k++) {
      const struct subcommand *sub = &s->subs->at[k];
      check_text(sub->name, "summary", sub->summary);
      ck_assert_ptr_nonnull(sub->fn);
      ck_assert_msg(sub->rights, "%s %s does not say who may", s->name, sub->name);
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
    fputs(k ? ", `" : " `", f);
    upper(f, s->subs->at[k].name);
    fputc('`', f);
  }
  fputs(" | ", f);
  doc_cell(f, s->differs);
  fputs(" |\n", f);
}

static char *expected(void) {
  char *text = NULL;
  size_t n = 0;
  FILE *f = open_memstream(&text, &n);
  ck_assert_ptr_nonnull(f);
  fputs("# Commands\n\n"
        "What Redis clients can say to a node, in RESP2 and RESP3. Where the last column is empty, commands answer as "
        "Redis 7.0 does.\n"
        "The same table answers `COMMAND DOCS`; `HELP` behind a command with subcommands lists these.\n\n"
        "| command | what it does | how it differs from Redis |\n|---|---|---|\n",
        f);
  for (size_t i = 0; i < resp_command_count(); i++) write_row(f, resp_command(i));
  fclose(f);
  return text;
}

START_TEST(test_the_document_is_made_of_the_table) {
  char *should = expected();
  doc_check("reference/commands.md", should);
  free(should);
}
END_TEST

int main(void) {
  Suite *s = suite_create("cmd_resp_table");
  TCase *t = tcase_create("table");
  tcase_add_test(t, test_every_command_says_what_it_is);
  tcase_add_test(t, test_the_document_is_made_of_the_table);
  suite_add_tcase(s, t);
  return check_main(s);
}
