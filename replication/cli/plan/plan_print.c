/* Prints a plan as text or JSON. A site's name never appears in a command; only its region name does, which needs no
 * quoting. */
#include <stdarg.h>

#include "replication/cli/plan/plan.h"

/* Loops over the pairs of sites, as `a` and `b`. */
#define EACH_PAIR(p)                                                                                                   \
  for (int a = 0; a < (p)->sites; a++)                                                                                 \
    for (int b = a + 1; b < (p)->sites; b++)

static int nodes_per_site(const struct plan_placement *x) {
  return x->data_sites == 2 ? 2 : 1;
}

/* Prints one command. `host` and `number` name the host that runs it; a number of 0 is omitted. `format` must not
 * produce a character that JSON escapes. */
__attribute__((format(printf, 5, 6))) static void command(FILE *f, bool json, const char *host, int number,
                                                          const char *format, ...) {
  va_list ap;
  va_start(ap, format);
  fprintf(f, json ? "{\"host\":\"%s%.0d\",\"command\":\"" : "     # on %s%.0d\n     ", host, number);
  vfprintf(f, format, ap);
  fputs(json ? "\"}" : "\n", f);
  va_end(ap);
}

static void print_commands(FILE *f, bool json, const struct plan *p, const struct plan_placement *x) {
  /* A node tries its own site's etcd member first, so that it does not wait for a lost site. */
  static const char *const endpoints[] = {"$E1:2379,$E3:2379,$E2:2379", "$E2:2379,$E3:2379,$E1:2379",
                                          "$E3:2379,$E2:2379,$E1:2379"};
  const int nodes = x->data_sites == 2 ? 4 : 3;
  const char *comma = json ? "," : "";
  command(f, json, "admin", 0,
          "dabbawal certs init && dabbawal certs client admin && dabbawal certs node db1 $DB1 && "
          "dabbawal certs node db2 $DB2 && dabbawal certs node db3 $DB3%s",
          nodes == 4 ? " && dabbawal certs node db4 $DB4" : "");
  for (int i = 1; i <= 3; i++) {
    fputs(comma, f);
    command(
        f, json, "E", i,
        "etcd --name e%d --pre-vote --listen-client-urls http://0.0.0.0:2379 --listen-peer-urls http://0.0.0.0:2380 "
        "--advertise-client-urls http://$E%d:2379 --initial-advertise-peer-urls http://$E%d:2380 "
        "--initial-cluster e1=http://$E1:2380,e2=http://$E2:2380,e3=http://$E3:2380 --auto-compaction-retention 1h",
        i, i, i);
  }
  for (int i = 1; i <= nodes; i++) {
    const int site = nodes == 4 ? (i - 1) / 2 : i - 1;
    fputs(comma, f);
    command(f, json, "DB", i,
            "dabbawal-%s --data db%d --name db%d --node-id %d --region %s --prefer-region %s --tls-dir certs/node-db%d "
            "--listen '*:7400' --advertise $DB%d:7400 --resp '*:6400' --client-address $DB%d:6400 --mode sync "
            "--peers $DB1:7400,$DB2:7400,$DB3:7400%s --coordinator etcd://%s "
            "--cluster-name main --auto-rejoin",
            i == 1 ? "primary" : "follower --primary $DB1:7400", i, i, i, p->site[x->site[site]].region,
            p->site[x->site[0]].region, i, i, i, nodes == 4 ? ",$DB4:7400" : "", endpoints[site]);
  }
  fputs(comma, f);
  command(f, json, "admin", 0, "dabbawal cluster set $DB1:6400 ack-regions=1%s --tls-dir certs/client-admin",
          x->data_sites == 2 ? " on-region-loss=continue" : "");
}

static void print_risk(FILE *f, double risk) {
  fprintf(f, isinf(risk) ? " (risk not given).\n" : " (risk %g%%).\n", risk * 100);
}

static void print_placement(FILE *f, const struct plan *p, const struct plan_placement *x) {
  const char *name[3] = {p->site[x->site[0]].name, p->site[x->site[1]].name, p->site[x->site[2]].name};
  if (x->data_sites == 3)
    fprintf(f, "Data in %s (primary), %s and %s: commit %.1f ms\n   Nodes: DB1 in %s, DB2 in %s, DB3 in %s.\n", name[0],
            name[1], name[2], x->commit_ms, name[0], name[1], name[2]);
  else
    fprintf(f, "Data in %s (primary) and %s: commit %.1f ms\n   Nodes: DB1 and DB2 in %s, DB3 and DB4 in %s.\n",
            name[0], name[1], x->commit_ms, name[0], name[1]);
  fprintf(f, "   etcd votes: E1 in %s, E2 in %s, E3 in %s.%s\n", name[0], name[1], name[2],
          isinf(x->slowest_link_ms) ? " A round trip between them is missing." : "");
  for (int i = 0; i < (plan_survives(x, 2) ? 3 : 2); i++)
    if (!plan_survives(x, i))
      fprintf(f,
              "   Does NOT survive the loss of %s: the data is safe, but etcd has no majority, so writes stop.\n"
              "   Put the third vote in a third site to avoid this.\n",
              name[i]);
    else
      fprintf(f, "   Survives the loss of %s%s.\n", name[i],
              x->data_sites == 2 && i < 2 ? ", but new writes are then in one region only" : "");
  fputs("   Writes stop if two sites fail together", f);
  print_risk(f, x->outage_risk);
  fputs("   Acknowledged writes can be lost if two data sites fail together", f);
  print_risk(f, x->data_risk);
  fputs("   Commands:\n", f);
  print_commands(f, false, p, x);
}

void plan_print_text(FILE *f, const struct plan *p) {
  bool has_risks = false;
  EACH_PAIR(p) has_risks |= !isinf(p->risk[a][b]);
  EACH_PAIR(p) {
    const char *from = p->site[a].name, *to = p->site[b].name;
    if (isinf(p->round_trip[a][b]))
      fprintf(f, "Missing round trip: %s to %s\n", from, to);
    else if (p->measured)
      fprintf(f, "Measured round trip: %s to %s, %.1f ms\n", from, to, p->round_trip[a][b]);
    else if (has_risks && isinf(p->risk[a][b]))
      fprintf(f, "Missing risk: %s and %s, which ranks as worse than any given risk\n", from, to);
  }
  for (int i = 0; i < p->sites; i++)
    if (!p->site[i].data) fprintf(f, "Not permitted to hold data: %s\n", p->site[i].name);
  fprintf(f, "Sync time: %.3g ms (%s)\n", p->sync_ms, p->sync_source);
  if (p->measured && !isinf(p->current_ms))
    fprintf(f, "With ack-regions=1, a commit on the running cluster takes %.1f ms.\n", p->current_ms);
  if (p->measured && p->placements)
    fputs("The placements below are proposals. Nodes do not know where your etcd members are.\n", f);
  for (int i = 0; i < p->placements; i++) {
    fprintf(f, "\n%d. ", i + 1);
    print_placement(f, p, &p->placement[i]);
  }
  if (p->placements)
    fputs(
        "\nThe commands create a new cluster. Set the shell variables DB1, E1 and so on to host names, and copy each\n"
        "certs/node-* directory to its node. Run the last command when all nodes are up. Keep etcd on a private "
        "network.\n",
        f);
}

/* Names have no control characters, so only two characters need an escape. */
static void json_name(FILE *f, const char *before, const struct plan *p, int site) {
  fprintf(f, "%s\"", before);
  for (const char *c = p->site[site].name; *c; c++) fprintf(f, *c == '"' || *c == '\\' ? "\\%c" : "%c", *c);
  fputc('"', f);
}

static void json_number(FILE *f, const char *field, double value) {
  fprintf(f, isinf(value) ? ",\"%s\":null" : ",\"%s\":%g", field, value);
}

static void json_pairs(FILE *f, const struct plan *p, bool missing) {
  int count = 0;
  EACH_PAIR(p) {
    if (isinf(p->round_trip[a][b]) ? !missing : missing) continue;
    json_name(f, count++ ? ",{\"from\":" : "{\"from\":", p, a);
    json_name(f, ",\"to\":", p, b);
    if (!missing) json_number(f, "ms", p->round_trip[a][b]);
    if (!missing) json_number(f, "risk", p->risk[a][b]);
    fputc('}', f);
  }
}

static void json_placement(FILE *f, const struct plan *p, const struct plan_placement *x) {
  json_name(f, ",\"primary\":", p, x->site[0]);
  for (int i = 0; i < x->data_sites; i++) {
    json_name(f, i ? ",{\"site\":" : ",\"nodes\":[{\"site\":", p, x->site[i]);
    fprintf(f, ",\"count\":%d}", nodes_per_site(x));
  }
  for (int i = 0; i < 3; i++) json_name(f, i ? "," : "],\"etcd\":[", p, x->site[i]);
  fputs("],\"survives\":[", f);
  for (int i = 0, count = 0; i < 3; i++)
    if (plan_survives(x, i)) json_name(f, count++ ? "," : "", p, x->site[i]);
  fputc(']', f);
  json_number(f, "commit_ms", x->commit_ms);
  json_number(f, "data_risk", x->data_risk);
  json_number(f, "outage_risk", x->outage_risk);
  fputs(",\"commands\":[", f);
  print_commands(f, true, p, x);
  fputs("]}", f);
}

void plan_print_json(FILE *f, const struct plan *p) {
  fprintf(f, "{\"sync_ms\":%g,\"sync_source\":\"%s\",\"sites\":[", p->sync_ms, p->sync_source);
  for (int i = 0; i < p->sites; i++) {
    json_name(f, i ? ",{\"name\":" : "{\"name\":", p, i);
    fprintf(f, ",\"region\":\"%s\",\"data\":%s}", p->site[i].region, p->site[i].data ? "true" : "false");
  }
  fputs("],\"round_trips\":[", f);
  json_pairs(f, p, false);
  fputs("],\"missing\":[", f);
  json_pairs(f, p, true);
  fputs("],\"placements\":[", f);
  for (int i = 0; i < p->placements; i++) {
    fprintf(f, "%s{\"rank\":%d", i ? "," : "", i + 1);
    json_placement(f, p, &p->placement[i]);
  }
  fputc(']', f);
  if (p->measured) {
    json_name(f, ",\"current\":{\"primary\":", p, 0);
    json_number(f, "commit_ms", p->current_ms);
    fputc('}', f);
  }
  fputs("}\n", f);
}
