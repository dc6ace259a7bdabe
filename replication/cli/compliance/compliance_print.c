/* Prints a compliance report as text. See compliance.h. */
#include <stdarg.h>

#include "replication/cli/compliance/compliance.h"
#include "replication/cli/status/verdict.h"
#include "replication/util/text.h"

#define NOT_CHECKED "not checked"

/* The texts come from other machines, so control characters are replaced. */
static void __attribute__((format(printf, 2, 3))) line(FILE *f, const char *fmt, ...) {
  char text[4096];
  va_list ap;
  va_start(ap, fmt);
  vsnprintf(text, sizeof text, fmt, ap);
  va_end(ap);
  text_printable(text);
  fprintf(f, "  %s\n", text);
}

static void print_copy(FILE *f, const cJSON *copy) {
  const char *name = field_text(copy, "name"), *regions = field_text(copy, "regions"),
             *prefix = field_text(copy, "prefix");
  char place[400] = "no confirmed region";
  if (*regions) snprintf(place, sizeof place, "%s, by %s", regions, field_text(copy, "source"));
  line(f, "%s %s%s%s%s: %s%s", field_text(copy, "kind"), *name ? name : field_id(copy, "node_id"),
       *prefix ? ", prefix '" : "", prefix, *prefix ? "'" : "", place,
       field_false(copy, "permitted") ? "; NOT PERMITTED" : "");
}

void compliance_print_residency(FILE *f, const cJSON *o) {
  const cJSON *one, *rules = field_list(o, "rules");
  if (*field_text(o, "shard")) {
    fputs("Shard\n", f);
    line(f, "%s. Each shard has its own rules and copies, so the following is true only for this one.",
         field_text(o, "shard"));
    fputc('\n', f);
  }
  fputs("Residency rules\n", f);
  if (!rules || !rules->child) line(f, "%s", rules ? "none" : NOT_CHECKED);
  cJSON_ArrayForEach(one, rules) {
    if (*field_text(one, "prefix"))
      line(f, "prefix '%s': %s", field_text(one, "prefix"), field_text(one, "regions"));
    else
      line(f, "whole cluster: %s", field_text(one, "regions"));
  }
  fputs("\nCopies\n", f);
  if (!cJSON_GetArraySize(field_list(o, "copies"))) line(f, NOT_CHECKED);
  cJSON_ArrayForEach(one, field_list(o, "copies")) print_copy(f, one);
  const char *title = "\nRefused nodes\n";
  cJSON_ArrayForEach(one, field_list(o, "contacts")) {
    if (!field_true(one, "refused")) continue;
    fputs(title, f);
    title = "";
    line(f, "node %s at %s: %s; %s ago", field_id(one, "node_id"), field_text(one, "address"),
         *field_text(one, "region") ? field_text(one, "region") : "no certified region",
         words_time(field_number(one, "age_ms")).text);
  }
}

/* ---- each node --------------------------------------------------------------------------------------- */

static void print_encryption(FILE *f, const char *name, const cJSON *node) {
  const cJSON *e = field_object(node, "encryption"), *key;
  const char *state = field_text(e, "state"), *master = field_text(e, "master_key");
  line(f, "%s: %s%s%s%s", name,
       field_is(e, "state", "not_enabled") ? "not enabled"
       : field_is(e, "state", "no_key")    ? "no key"
       : *state                            ? state
                                           : NOT_CHECKED,
       *master ? "; master key " : "", master,
       field_is(e, "state", "converting") && field_true(e, "log_has_plain_data")
           ? "; the log still has unencrypted data"
           : "");
  if (field_number(e, "plain_diverged_files") > 0)
    line(f, "  %.0f files of diverged writes are not encrypted", field_number(e, "plain_diverged_files"));
  if (field_number(e, "master_key_age_ms") >= 0)
    line(f, "  master key: in use for %s", words_time(field_number(e, "master_key_age_ms")).text);
  cJSON_ArrayForEach(key, field_list(e, "data_keys")) {
    line(f, "  data key %s: %s old%s", field_text(key, "id"), words_time(field_number(key, "age_ms")).text,
         field_true(key, "current") ? ", current" : "");
  }
}

static void print_tls(FILE *f, const char *name, const cJSON *node) {
  const cJSON *tls = field_object(node, "tls");
  double days = 0;
  if (field_signed(tls, "days_left", &days))
    line(f, "%s: %s; the certificate has %.0f days left; %.0f unencrypted connections to other nodes", name,
         field_text(tls, "mode"), days, field_number(tls, "plain_links"));
  else
    line(f, "%s: %s", name, tls ? field_text(tls, "mode") : "off");
}

static void print_audit(FILE *f, const char *name, const cJSON *node) {
  const cJSON *audit = field_object(node, "audit");
  if (field_true(audit, "intact"))
    line(f, "%s: intact; %.0f lines, of which the last %.0f have no stored hash yet", name,
         field_number(audit, "lines"), field_number(audit, "unanchored_lines"));
  else
    line(f, "%s: %s%s", name, audit ? "NOT INTACT: " : NOT_CHECKED, field_text(audit, "problem"));
}

static void print_drill(FILE *f, const char *name, const char *kind, const cJSON *drill) {
  const char *why = field_text(drill, "why");
  line(f, "%s: %s: %s%s%s%s%s", name, kind, drill ? field_text(drill, "time") : "none recorded", drill ? ", " : "",
       field_text(drill, "what"), *why ? ": " : "", why);
}

static void print_drills(FILE *f, const char *name, const cJSON *node) {
  if (!field_object(node, "audit")) {
    line(f, "%s: " NOT_CHECKED, name);
    return;
  }
  print_drill(f, name, "failover drill", field_object(node, "last_failover_drill"));
  print_drill(f, name, "restore test", field_object(node, "last_restore_test"));
}

static void print_nodes(FILE *f, const cJSON *report, const char *title,
                        void (*print)(FILE *, const char *name, const cJSON *node)) {
  const cJSON *node;
  fprintf(f, "\n%s\n", title);
  if (!cJSON_GetArraySize(field_list(report, "nodes"))) line(f, NOT_CHECKED);
  cJSON_ArrayForEach(node, field_list(report, "nodes")) print(f, field_text(node, "name"), node);
}

/* ---- the cluster ------------------------------------------------------------------------------------- */

static void print_users(FILE *f, const cJSON *users) {
  const cJSON *user;
  fputs("\nUsers with broad permissions\n", f);
  if (!users)
    line(f, NOT_CHECKED);
  else
    line(f, "%d of %.0f users; %s", cJSON_GetArraySize(field_list(users, "broad")), field_number(users, "count"),
         field_true(users, "login_required") ? "clients must log in" : "clients need NO LOGIN");
  cJSON_ArrayForEach(user, field_list(users, "broad")) {
    line(f, "%s:%s%s%s%s%s%s", field_text(user, "name"), field_true(user, "admin") ? " admin" : "",
         field_true(user, "reads_all_keys") ? " reads-all-keys" : "",
         field_true(user, "writes_all_keys") ? " writes-all-keys" : "",
         field_true(user, "replicate") ? " replicate" : "", field_true(user, "link") ? " link" : "",
         field_true(user, "any_password") ? "; accepts ANY PASSWORD" : "");
  }
}

static void print_contents(FILE *f, const cJSON *archive) {
  const cJSON *one, *clusters = field_list(archive, "clusters");
  cJSON_ArrayForEach(one, clusters) {
    const bool is_own = one == clusters->child;
    if (!is_own) line(f, "  it also holds cluster %s", field_text(one, "cluster_id"));
    if (field_number(one, "plain_backups") > 0)
      line(f, "  %s%.0f base backups are not encrypted", is_own ? "" : "  ", field_number(one, "plain_backups"));
    if (field_true(one, "plain_log")) line(f, "  %sthe archived log has unencrypted data", is_own ? "" : "  ");
  }
  const cJSON *lost = field_list(archive, "lost_erasures");
  cJSON_ArrayForEach(one, lost)
      line(f, "  it records the erasure %s, which the cluster has lost", field_text(one, "id"));
}

static void print_backups(FILE *f, const cJSON *report) {
  const cJSON *one, *all = field_list(report, "backups");
  fputs("\nBackup retention\n", f);
  if (!cJSON_GetArraySize(all)) line(f, "%s", field_true(report, "complete") ? "no archive" : NOT_CHECKED);
  cJSON_ArrayForEach(one, all) {
    const double count = field_number(one, "count");
    if (count > 0)
      line(f, "%s: %.0f base backups; the oldest is %s old, and the newest %s", field_text(one, "url"), count,
           words_time(field_number(one, "oldest_age_ms")).text, words_time(field_number(one, "newest_age_ms")).text);
    else
      line(f, "%s: %s", field_text(one, "url"), count < 0 ? NOT_CHECKED : "no base backup");
    if (field_number(one, "overdue_backups") >= 0)
      line(f, "  beyond the policy %s: %.0f base backups and %.0f log objects", field_text(report, "retention_policy"),
           field_number(one, "overdue_backups"), field_number(one, "overdue_log_objects"));
    print_contents(f, one);
  }
}

static void print_erasures(FILE *f, const cJSON *erasures) {
  const cJSON *one;
  const double open = field_number(erasures, "open");
  fputs("\nOpen erasures\n", f);
  if (open > 0)
    line(f, "%.0f open", open);
  else
    line(f, "%s", open < 0 ? NOT_CHECKED : "none");
  cJSON_ArrayForEach(one, field_list(erasures, "list")) {
    const char *waits = field_text(one, "waiting_for");
    line(f, "%s: %s%s%s", field_text(one, "id"), field_text(one, "state"), *waits ? "; waiting for " : "", waits);
  }
}

void compliance_print(FILE *f, const cJSON *report, const struct findings *all, const struct verdict *v) {
  const struct style style = style_of(f);
  const cJSON *one;
  print_verdict(f, &style, v);
  fprintf(f, "%s\n\n", field_text(report, "notice"));
  compliance_print_residency(f, report);
  print_nodes(f, report, "Encryption at rest", print_encryption);
  print_nodes(f, report, "TLS", print_tls);
  print_users(f, field_object(report, "users"));
  print_nodes(f, report, "Audit chain", print_audit);
  print_backups(f, report);
  print_nodes(f, report, "Last drills", print_drills);
  print_erasures(f, field_object(report, "erasures"));
  fputs("\nNot checked\n", f);
  cJSON_ArrayForEach(one, field_list(report, "not_checked")) line(f, "%s", one->valuestring);
  fputs("\nViolations\n", f);
  if (!all->count) line(f, "none found");
  print_findings(f, &style, all);
}
