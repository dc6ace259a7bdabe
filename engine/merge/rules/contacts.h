/* Tells from the timing of their progress which other clusters are in contact with this one, directly or not. Pure.
 * Times are monotonic, in nanoseconds, and not 0. */
#ifndef DW_ENGINE_MERGE_RULES_CONTACTS_H
#define DW_ENGINE_MERGE_RULES_CONTACTS_H

#include <stdbool.h>

#include "dabbawal_merge.h"

#define CONTACT_NS 2000000000u /* the longest round trip of a cluster that is in contact */

struct contact {
  uint64_t cluster;
  uint64_t active_ns;    /* when its progress last advanced */
  uint64_t confirmed_ns; /* when that included a write of this cluster */
  uint64_t awaited_ns;   /* since when this cluster has waited for the next such report, or 0 */
  uint64_t asked_ns;     /* when its last request for stock arrived */
};

/* Zero-initialize it. */
struct contacts {
  struct contact at[DW_MAX_SHARES];
};

/* Without room for a new one, it replaces the cluster that has been inactive longest. */
struct contact *contact_of(struct contacts *, uint64_t cluster);
/* Returns true if the cluster had been given up on. */
bool contact_note_progress(struct contact *, bool confirms, uint64_t now_ns);
bool contact_has_just_asked(const struct contact *, uint64_t now_ns);

/* `lags` says that the cluster has not confirmed this one's last write. */

/* Returns true if changes have passed in both directions after `since_ns`. */
bool contact_has_answered(const struct contact *, bool lags, uint64_t since_ns);
/* Begins or continues a wait for the cluster. Returns false once that is in vain. */
bool contact_await(struct contact *, bool lags, uint64_t now_ns);

#endif
