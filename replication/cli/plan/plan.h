/* The parts of `dabbawal plan` (docs/operations/planning.md). Times are in milliseconds. */
#ifndef DW_CLI_PLAN_H
#define DW_CLI_PLAN_H

#include <math.h>
#include <stdbool.h>
#include <stdio.h>

#include "dabbawal.h"

#define PLAN_SITES 32
#define PLAN_NAME_BYTES 128
#define PLAN_TOP_MAX 100
#define PLAN_UNKNOWN HUGE_VAL /* sorts after every known time or risk, and makes a maximum unknown too */

struct plan_site {
  char name[PLAN_NAME_BYTES];   /* UTF-8 without control characters */
  char region[DW_REGION_BYTES]; /* a unique value for --region */
  bool data;                    /* the site is permitted to hold data */
};

struct plan_placement {
  int site[3];    /* the sites of the etcd votes. The primary is in site[0]. site[2] may repeat another entry */
  int data_sites; /* 2: two nodes each in site[0] and site[1]. 3: one node in each site */
  double commit_ms, slowest_link_ms;
  double data_risk, outage_risk; /* the highest risk among the pairs of data sites, and among all pairs */
};

struct plan {
  int sites;
  struct plan_site site[PLAN_SITES];
  double round_trip[PLAN_SITES][PLAN_SITES], risk[PLAN_SITES][PLAN_SITES]; /* symmetric */
  char ignored[PLAN_NAME_BYTES];                                           /* an unknown column of the file, or "" */
  double sync_ms;
  const char *sync_source; /* "default", "option" or "measured" */
  bool measured;           /* the sites are the regions of a running cluster, whose primary is in site 0 */
  double current_ms;       /* if measured: the commit latency of that cluster with ack-regions=1 */
  int placements;
  struct plan_placement placement[PLAN_TOP_MAX + 1]; /* the best first; the last one is scratch space */
};

/* plan_csv.c. Adds the contents of a CSV file to a zeroed plan. Fails with DW_INVALID and names the line. */
int plan_read_csv(struct plan *, const char *text, size_t n);
bool plan_parse_ms(const char *text, double *ms); /* "35", "0.4ms", "0,4 ms" or "400us" */

/* plan_rank.c. Returns the index of a new site that may hold data, or -1 if the plan is full. */
int plan_add_site(struct plan *, const char *name);
bool plan_names_look_alike(const char *, const char *); /* they differ only in case, accents or punctuation */
/* Keeps the `top` best placements that commit within max_ms. `primary` is the index of the primary's site, or -1. */
void plan_rank(struct plan *, int primary, double max_ms, int top);
/* Returns whether the cluster goes on by itself after the loss of site[i]. */
bool plan_survives(const struct plan_placement *, int i);

/* plan_print.c */
void plan_print_text(FILE *, const struct plan *);
void plan_print_json(FILE *, const struct plan *);

#endif
