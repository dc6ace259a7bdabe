/* Fuzzes `dabbawal doctor`, `top` and `status` with arbitrary replies from nodes. The input has two lines for each
 * node: its status and its settings. The output must have no control characters, the JSON must parse, suggested
 * commands must begin with the tool's name, and nothing may be called safe unless a primary answers. */
#include "fuzz/support/fuzz.h"
#include "replication/cli/compliance/compliance.h"
#include "replication/cli/status/doctor_print.h"
#include "replication/cli/status/top_screen.h"
#include "replication/server/status/status_fields.h"
#include "replication/util/text.h"

#define NODES 5u

static cJSON *next_line(struct feed *f) {
  const uint8_t *end = f->n ? memchr(f->p, '\n', f->n) : NULL;
  size_t n;
  const uint8_t *line = feed_bytes(f, end ? (size_t)(end - f->p) + 1 : f->n, &n);
  return n ? cJSON_ParseWithLength((const char *)line, n) : NULL;
}

static void check_commands(const struct commands *c) {
  for (size_t i = 0; i < c->count; i++) {
    bool quoted = false;
    CHECK(strncmp(c->line[i], "dabbawal ", 9) == 0);
    for (const char *p = c->line[i]; *p; p++) {
      if (!quoted && *p == '\\' && p[1])
        p++;
      else if (*p == '\'')
        quoted = !quoted;
      else
        CHECK(quoted || !strchr(";&|$`<>()\"*?[]{}!#~", *p));
    }
    CHECK(!quoted);
  }
}

static void check_diagnosis(const struct diagnosis *d, FILE *out) {
  struct stop_question q;
  for (size_t i = 0; i < d->findings->count; i++) {
    check_commands(&d->findings->at[i].commands);
    CHECK(d->findings->at[i].level <= d->verdict.level);
  }
  for (const struct doctor_node *n = d->node; n < d->node + d->count; n++) {
    check_commands(&n->restart.commands);
    check_commands(&n->remove.commands);
    CHECK(n->restart.why[0] && n->remove.why[0]);
    if (n->restart.safety == SAFETY_YES || n->remove.safety == SAFETY_YES) CHECK(d->leader && n != d->leader);
    if (n->remove.safety == SAFETY_YES) CHECK(n->status);
  }
  doctor_answer(d, true, "2", "db3:6400", &q);
  doctor_print(out, &(struct style){.columns = 60}, d);
  doctor_print_answer(out, &(struct style){0}, &q);
  char *json = doctor_json(d, &q);
  cJSON *back = cJSON_Parse(json);
  CHECK(field_object(back, "verdict"));
  fputs(json, out);
  cJSON_Delete(back);
  cJSON_free(json);
}

/* A node's settings line also serves as its facts. */
static void check_compliance(const struct diagnosis *d, FILE *out) {
  struct compliance_facts *facts = calloc(1, sizeof *facts);
  struct findings *all = findings_new(" --user me");
  struct verdict verdict;
  CHECK(facts && all && (facts->backups = cJSON_CreateArray()));
  for (size_t i = 0; i < d->count; i++) facts->node[i].reply = (cJSON *)d->node[i].config;
  cJSON *report = compliance_report(d, facts);
  CHECK(report);
  compliance_find_violations(d, report, 1000, all);
  for (size_t i = 0; i < all->count; i++) check_commands(&all->at[i].commands);
  findings_verdict(all, "fine", &verdict);
  compliance_print(out, report, all, &verdict);
  cJSON_Delete(report);
  cJSON_Delete(facts->backups);
  free(facts);
  free(all);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
  static const char *const addresses[NODES] = {"db1:6400", "db2:6400", "db3:6400", "[::1]:6400", "db5:6400"};
  struct feed f = {data, size};
  struct asked asked[NODES];
  struct top_view view = {.address = "db1:6400"};
  char *text = NULL;
  size_t count = 0, n = 0;
  FILE *out = open_memstream(&text, &n);
  CHECK(out);
  for (; count < NODES && (!count || feed_left(&f)); count++) {
    cJSON *status = next_line(&f);
    asked[count] = (struct asked){.address = addresses[count],
                                  .expected = count == 2 ? "3" : "",
                                  .error = "silent\033",
                                  .status = status,
                                  .config = next_line(&f),
                                  .by_http = count == 3,
                                  .password_withheld = count == 4};
    if (status) top_view_update(&view, cJSON_Duplicate(status, true), 1000 * count);
    top_draw(out, &view, &(struct top_screen){.columns = 70, .rows = 30, .utf8 = true}, 9000);
  }
  struct diagnosis *d = doctor_diagnose(asked, count, " --user me");
  CHECK(d);
  check_diagnosis(d, out);
  check_compliance(d, out);
  fclose(out);
  for (size_t at = 0, line; at < n; at += line + 1) CHECK(text_is_utf8(text + at, line = strcspn(text + at, "\n")));
  CHECK(strlen(text) == n);
  free(text);
  diagnosis_free(d);
  top_view_free(&view);
  for (size_t i = 0; i < count; i++) {
    cJSON_Delete((cJSON *)asked[i].status);
    cJSON_Delete((cJSON *)asked[i].config);
  }
  return 0;
}
