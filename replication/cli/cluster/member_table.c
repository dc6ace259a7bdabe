/* Prints the membership for people. */
#include <string.h>

#include "replication/cli/cluster/member.h"
#include "replication/server/status/status_fields.h"
#include "replication/util/text.h"

#define COLUMNS 8
#define MAX_LAG_COLUMN 6 /* shown only if a member has a limit */
#define CELL 72

void member_summary_print(FILE *f, const cJSON *membership) {
  const double version = field_number(membership, "version"), voters = field_number(membership, "voters"),
               learners = field_number(membership, "learners");
  const bool continues = field_is(membership, "on_region_loss", "continue");
  fprintf(f, "version %.0f%s: %.0f voter%s", version, version > 0 ? "" : " (from --peers)", voters,
          voters == 1 ? "" : "s");
  if (learners > 0) fprintf(f, ", %.0f learner%s", learners, learners == 1 ? "" : "s");
  fprintf(f, ", acks %.0f", field_number(membership, "acks"));
  if (field_number(membership, "ack_regions") > 0 || continues)
    fprintf(f, ", ack-regions %.0f, on-region-loss %s", field_number(membership, "ack_regions"),
            continues ? "continue" : "wait");
  if (continues) fprintf(f, ", region-timeout %s", words_time(field_number(membership, "region_timeout_ms")).text);
  fprintf(f, "%s%s\n", field_true(membership, "pending") ? "  CHANGE PENDING" : "",
          field_true(membership, "removed") ? "  THIS NODE WAS REMOVED" : "");
}

static void fill_row(char row[COLUMNS][CELL], const cJSON *member) {
  static const char *const fields[COLUMNS] = {"name",   "state",    "address",    "client_address",
                                              "region", "priority", "max_lag_ms", "node_id"};
  for (size_t c = 0; c < COLUMNS; c++) {
    const char *text = field_text(member, fields[c]);
    const double number = field_number(member, fields[c]);
    text_clean(row[c], CELL, *text ? text : "-");
    if (number >= 0 && *field_id(member, "node_id")) snprintf(row[c], CELL, "%.0f", number);
    if (c == MAX_LAG_COLUMN) snprintf(row[c], CELL, "%s", number > 0 ? words_time(number).text : "-");
  }
}

static void print_row(FILE *f, char row[COLUMNS][CELL], const int width[COLUMNS]) {
  for (size_t c = 0; c + 1 < COLUMNS; c++)
    if (width[c]) fprintf(f, "%-*s  ", width[c], row[c]);
  fprintf(f, "%s\n", row[COLUMNS - 1]);
}

void member_table_print(FILE *f, const cJSON *membership) {
  char heads[COLUMNS][CELL] = {"NAME", "STATE", "ADDRESS", "CLIENTS", "REGION", "PRIORITY", "MAX LAG", "ID"},
       row[COLUMNS][CELL];
  const cJSON *members = field_list(membership, "members"), *one;
  int width[COLUMNS];
  bool has_limit = false;
  for (size_t c = 0; c < COLUMNS; c++) width[c] = (int)strlen(heads[c]);
  cJSON_ArrayForEach(one, members) {
    fill_row(row, one);
    for (size_t c = 0; c < COLUMNS; c++)
      if ((int)strlen(row[c]) > width[c]) width[c] = (int)strlen(row[c]);
    has_limit |= field_number(one, "max_lag_ms") > 0;
  }
  if (!has_limit) width[MAX_LAG_COLUMN] = 0;
  print_row(f, heads, width);
  cJSON_ArrayForEach(one, members) {
    fill_row(row, one);
    print_row(f, row, width);
  }
}
