/* Checks that docs/reference/cli.md matches the command table. Run with DW_WRITE_DOCS=1 to regenerate the page from
 * its first heading on. */
#include <stdlib.h>
#include <string.h>

#include "replication/cli/connect_options.h"
#include "replication/cli/help.h"
#include "tests/support/check_main.h"
#include "tests/support/doc.h"

static void write_text(FILE *f, const char *text) {
  for (; *text; text++)
    if (*text == '\n')
      fputs("\n\n", f);
    else
      fprintf(f, strchr("\\*<", *text) ? "\\%c" : "%c", *text);
  fputc('\n', f);
}

static void write_flags(FILE *f, const char *head, const struct cli_flag *o) {
  if (o->name) fprintf(f, "\n| %s | |\n|---|---|\n", head);
  for (; o->name; o++) {
    fprintf(f, "| `%s%s", o->name, o->arg ? " " : "");
    doc_cell(f, o->arg ? o->arg : "");
    fputs("` | ", f);
    doc_cell(f, o->text);
    fputs(" |\n", f);
  }
}

START_TEST(the_page_has_every_command_as_the_tool_has_it) {
  char *text = doc_read("reference/cli.md"), *should = NULL;
  const char *first = strstr(text, "\n## ");
  size_t n = 0;
  FILE *f = open_memstream(&should, &n);
  ck_assert(f && first);
  fwrite(text, 1, (size_t)(first - text), f);
  const struct cli_command *c;
  for (size_t i = 0; (c = cli_command_at(i)); i++) {
    if (cli_group_title(c)) fprintf(f, "\n## %s\n", cli_group_title(c));
    fprintf(f, "\n### %s\n\n", cli_command_title(c).text);
    help_usage(f, c, "    ", "    ");
    fputc('\n', f);
    write_text(f, c->text);
    write_flags(f, "option", c->flags);
  }
  fputs("\n## TLS and login\n\n", f);
  write_text(f, cli_access_text);
  write_flags(f, "option", cli_access_flags);
  fputs("\n## Exit codes\n", f);
  write_flags(f, "code", cli_exit_codes);
  fclose(f);
  doc_check("reference/cli.md", should);
  free(should);
  free(text);
}
END_TEST

START_TEST(rows_of_one_name_stand_together_and_run_alike) {
  const struct cli_command *c;
  for (size_t i = 0; (c = cli_command_at(i)); i++) {
    const struct cli_command *first = cli_command_find(c->name, NULL);
    if (c != first) ck_assert_str_eq(cli_command_at(i - 1)->name, c->name);
    ck_assert_msg((c->traits & CLI_ACTS) == (first->traits & CLI_ACTS), "%s", c->name);
    ck_assert_msg(c == first || !c->family, "%s", c->name);
    ck_assert_msg(c->least <= c->most && c->most <= CLI_WORDS_MAX, "%s", c->name);
    if (first->family && first->family->shares_options)
      ck_assert_msg(c->least && c->least == first->least && c->most == first->most, "%s", c->name);
    ck_assert_msg(c == cli_command_find(c->name, c->sub), "%s is there twice", cli_command_title(c).text);
  }
}
END_TEST

int main(void) {
  Suite *s = suite_create("cli_manual");
  TCase *t = tcase_create("table");
  tcase_add_test(t, the_page_has_every_command_as_the_tool_has_it);
  tcase_add_test(t, rows_of_one_name_stand_together_and_run_alike);
  suite_add_tcase(s, t);
  return check_main(s);
}
