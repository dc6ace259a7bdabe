/* Lists the placements of nodes and etcd votes, and ranks them. No I/O.
 *
 * Every placement has acks=1, ack-regions=1 and three etcd votes (engine/membership/REGIONS.md). Two data sites need
 * on-region-loss=continue, and have two nodes each so that the surviving site still stores each write twice. Three
 * data sites need only one node each, because any two of them are a write quorum. */
#include <ctype.h>
#include <string.h>

#include "replication/cli/plan/plan.h"

static bool region_is_taken(const struct plan *p, const char *region) {
  for (int i = 0; i < p->sites; i++)
    if (strcmp(p->site[i].region, region) == 0) return true;
  return false;
}

/* Takes the next byte of a name, without the accents of Latin letters. The name must be valid UTF-8. */
static unsigned char next_unaccented(const char **name) {
  static const char latin1[] = "AAAAAAACEEEEIIIIDNOOOOO-OUUUUYTsaaaaaaaceeeeiiiidnooooo-ouuuuyty"; /* from U+00C0 */
  unsigned char c = (unsigned char)*(*name)++;
  if (c == 0xc3) c = (unsigned char)latin1[*(*name)++ & 0x3f];
  while (c && (unsigned char)**name == 0xcc) *name += 2; /* combining accents */
  return c;
}

static int next_letter(const char **name) {
  unsigned char c;
  while ((c = next_unaccented(name)) && c < 0x80 && !isalnum(c)) continue;
  return tolower(c);
}

bool plan_names_look_alike(const char *a, const char *b) {
  for (int c; (c = next_letter(&a)) == next_letter(&b);)
    if (!c) return true;
  return false;
}

/* Derives a region name that needs no quoting in a shell or a configuration file: "São Paulo" becomes Sao-Paulo. */
static void name_region(const struct plan *p, const char *name, char region[DW_REGION_BYTES]) {
  size_t n = 0;
  while (*name && n < DW_REGION_BYTES - 1) {
    const unsigned char c = next_unaccented(&name);
    if (isalnum(c) || (n && (c == '_' || c == '.')))
      region[n++] = (char)c;
    else if (n && region[n - 1] != '-')
      region[n++] = '-';
  }
  region[n && region[n - 1] == '-' ? n - 1 : n] = '\0';
  for (int number = p->sites + 1; !*region || region_is_taken(p, region); number++)
    snprintf(region, DW_REGION_BYTES, "site-%d", number);
}

int plan_add_site(struct plan *p, const char *name) {
  const int n = p->sites;
  if (n == PLAN_SITES) return -1;
  snprintf(p->site[n].name, sizeof p->site[n].name, "%s", name);
  name_region(p, name, p->site[n].region);
  p->site[n].data = true;
  for (int i = 0; i < n; i++) p->round_trip[i][n] = p->round_trip[n][i] = p->risk[i][n] = p->risk[n][i] = PLAN_UNKNOWN;
  return p->sites++;
}

/* A data site always remains, and its voters are enough for a promotion and for writes. So etcd's majority decides. */
bool plan_survives(const struct plan_placement *x, int i) {
  return x->site[i] != x->site[(i + 1) % 3] && x->site[i] != x->site[(i + 2) % 3];
}

static double larger(double a, double b) {
  return a > b ? a : b;
}

static double largest(const double table[][PLAN_SITES], int a, int b, int c) {
  return larger(table[a][b], larger(table[a][c], table[b][c]));
}

/* The round trip from `a` to the nearer of two sites, which is unknown if either one is. */
static double nearer(const struct plan *p, int a, int b, int c) {
  const double to_b = p->round_trip[a][b], to_c = p->round_trip[a][c];
  return isinf(to_b + to_c) ? PLAN_UNKNOWN : to_b < to_c ? to_b : to_c;
}

static bool is_better_primary(const struct plan *p, int a, int b, int c) {
  return nearer(p, a, b, c) < nearer(p, b, a, c) || (nearer(p, a, b, c) == nearer(p, b, a, c) && a < b);
}

/* The primary syncs while it ships, so a commit takes one round trip and the follower's sync. */
static struct plan_placement place(const struct plan *p, int a, int b, int c, int data_sites) {
  const double risk = largest(p->risk, a, b, c);
  return (struct plan_placement){.site = {a, b, c},
                                 .data_sites = data_sites,
                                 .commit_ms = nearer(p, a, b, data_sites == 3 ? c : b) + p->sync_ms,
                                 .slowest_link_ms = largest(p->round_trip, a, b, c),
                                 .data_risk = data_sites == 3 ? risk : p->risk[a][b],
                                 .outage_risk = risk};
}

static bool is_better(const struct plan_placement *x, const struct plan_placement *y) {
  if (x->data_risk != y->data_risk) return x->data_risk < y->data_risk;
  if (x->commit_ms != y->commit_ms) return x->commit_ms < y->commit_ms;
  if (x->outage_risk != y->outage_risk) return x->outage_risk < y->outage_risk;
  if (x->slowest_link_ms != y->slowest_link_ms) return x->slowest_link_ms < y->slowest_link_ms;
  return x->data_sites > y->data_sites;
}

static void offer(struct plan *p, struct plan_placement x, double max_ms, int top) {
  if (isinf(x.commit_ms) || x.commit_ms > max_ms) return;
  int i = p->placements;
  for (; i && is_better(&x, &p->placement[i - 1]); i--) p->placement[i] = p->placement[i - 1];
  p->placement[i] = x;
  p->placements += p->placements < top;
}

void plan_rank(struct plan *p, int primary, double max_ms, int top) {
  for (int a = 0; a < p->sites; a++)
    for (int b = 0; b < p->sites; b++) {
      if (a == b || !p->site[a].data || !p->site[b].data || (primary >= 0 && a != primary)) continue;
      for (int c = 0; c < p->sites; c++) {
        const bool third = c != a && c != b;
        if ((third || p->sites == 2) && (primary >= 0 || a < b)) offer(p, place(p, a, b, c, 2), max_ms, top);
        if (third && b < c && p->site[c].data &&
            (primary >= 0 || (is_better_primary(p, a, b, c) && is_better_primary(p, a, c, b))))
          offer(p, place(p, a, b, c, 3), max_ms, top);
      }
    }
}
