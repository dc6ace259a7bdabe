/* Checks that the tables in docs/reference/configuration.md match the daemons' option table. Run with DW_WRITE_DOCS=1
 * to regenerate them. The text around the tables is written by hand. */
#include <stdlib.h>
#include <string.h>

#include "replication/server/config/config_help.h"
#include "tests/support/check_main.h"
#include "tests/support/doc.h"

#define HEAD "| Option | Default | Values | Changing it | Description |\n"

static void write_option(FILE *f, const struct option *o) {
  fprintf(f, "| `--%s", o->name);
  if (o->arg) {
    fputc(' ', f);
    doc_cell(f, o->arg);
  }
  fputs("` | ", f);
}

static void write_facts(FILE *f, const struct option *o) {
  const struct option_facts facts = option_facts(o);
  if (o->required)
    fputs(o->kinds == o->required ? "required" : "required on a primary", f);
  else if (o->arg)
    fputs(facts.usual, f);
  fprintf(f, " | %s", facts.range);
  for (const struct option_word *w = o->words; w && w->word; w++)
    fprintf(f, "%s`%s`", w == o->words ? "" : ", ", w->word);
  fprintf(f, " | %s | ", o->live ? "no restart" : facts.setting ? "needs a restart" : "");
}

/* The options from `k` on as far as the next group. */
static void write_group(FILE *f, size_t k) {
  fputs(HEAD "|---|---|---|---|---|\n", f);
  for (size_t first = k; k < option_count && (k == first || !option_table[k].group); k++) {
    const struct option *o = &option_table[k];
    write_option(f, o);
    write_facts(f, o);
    if (o->kinds == DAEMON_FOLLOWER) fputs("Only for `dabbawal-follower`. ", f);
    doc_cell(f, o->help);
    if (o->alias && strlen(o->alias) > 1) fprintf(f, " Alias: `--%s`.", o->alias);
    fputs(" |\n", f);
  }
}

/* Under which heading the text before `at` stands: the first option of that group. */
static size_t group_of(const char *text, const char *at) {
  const char *heading = NULL;
  for (const char *h = text; (h = strstr(h, "\n## ")) && h < at; h += 4) heading = h + 4;
  ck_assert_msg(heading, "docs/reference/configuration.md has a table of options before its first heading");
  for (size_t k = 0; k < option_count; k++) {
    const char *name = option_table[k].group;
    if (name && strncmp(heading, name, strlen(name)) == 0 && heading[strlen(name)] == '\n') return k;
  }
  ck_abort_msg("docs/reference/configuration.md: '%.*s' is no group of the option table", (int)strcspn(heading, "\n"),
               heading);
}

START_TEST(the_page_has_every_option_as_the_daemons_have_it) {
  char *text = doc_read("reference/configuration.md"), *should = NULL;
  size_t n = 0;
  bool told[256] = {false};
  FILE *f = open_memstream(&should, &n);
  ck_assert_ptr_nonnull(f);
  const char *from = text;
  for (const char *table; (table = strstr(from, HEAD)); from = table) {
    fwrite(from, 1, (size_t)(table - from), f);
    size_t k = group_of(text, table);
    ck_assert_uint_lt(k, sizeof told);
    ck_assert_msg(!told[k], "docs/reference/configuration.md has two tables for '%s'", option_table[k].group);
    told[k] = true;
    write_group(f, k);
    while (*table == '|') table += strcspn(table, "\n") + (strchr(table, '\n') != NULL);
  }
  fputs(from, f);
  fclose(f);
  for (size_t k = 0; k < option_count; k++)
    ck_assert_msg(!option_table[k].group || told[k],
                  "docs/reference/configuration.md lacks a group: add the lines '## %s', '' and '%.*s' there",
                  option_table[k].group, (int)strlen(HEAD) - 1, HEAD);
  doc_check("reference/configuration.md", should);
  free(should);
  free(text);
}
END_TEST

int main(void) {
  Suite *s = suite_create("server_config_table");
  TCase *t = tcase_create("table");
  tcase_add_test(t, the_page_has_every_option_as_the_daemons_have_it);
  suite_add_tcase(s, t);
  return check_main(s);
}
