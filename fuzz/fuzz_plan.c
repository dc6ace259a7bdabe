/* The CSV file of `dabbawal plan`. An accepted file gives valid JSON, printable text, unique region names that need no
 * quoting, and placements that keep data in permitted sites only. */
#include <cjson/cJSON.h>

#include "fuzz/support/fuzz.h"
#include "replication/cli/plan/plan.h"
#include "replication/util/text.h"

static char *printed(void (*print)(FILE *, const struct plan *), const struct plan *p) {
  char *text;
  size_t n;
  FILE *f = open_memstream(&text, &n);
  CHECK(f);
  print(f, p);
  CHECK(fclose(f) == 0 && strlen(text) == n);
  for (char *end = text; (end = strchr(end, '\n'));) *end = ' ';
  CHECK(text_is_utf8(text, n));
  return text;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
  static struct plan p;
  p = (struct plan){.sync_ms = 1, .sync_source = "default"};
  if (plan_read_csv(&p, (const char *)data, size) != DW_OK) return 0;
  plan_rank(&p, p.sites && size % 2 ? 0 : -1, PLAN_UNKNOWN, 2);
  for (const struct plan_placement *x = p.placement; x < p.placement + p.placements; x++) {
    for (int i = 0; i < x->data_sites; i++) CHECK(p.site[x->site[i]].data);
    CHECK(x->commit_ms >= 1 && x->commit_ms <= 1001);
  }

  char *text = printed(plan_print_text, &p), *json = printed(plan_print_json, &p);
  cJSON *parsed = cJSON_ParseWithOpts(json, NULL, true);
  CHECK(parsed);
  for (int i = 0; i < p.sites; i++) {
    const char *region = p.site[i].region;
    const cJSON *site = cJSON_GetArrayItem(cJSON_GetObjectItem(parsed, "sites"), i);
    CHECK(strcmp(cJSON_GetStringValue(cJSON_GetObjectItem(site, "name")), p.site[i].name) == 0);
    CHECK(*region && *region != '-');
    CHECK(!region[strspn(region, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-")]);
    for (int k = 0; k < i; k++) CHECK(strcmp(region, p.site[k].region) != 0);
  }
  cJSON_Delete(parsed);
  free(json);
  free(text);
  return 0;
}
