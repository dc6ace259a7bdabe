/* A cluster that was restored, copied, promoted by force or rebuilt may lack its own earlier writes, which the linked
 * clusters still have. Until it has caught up with them, it does not act as a home, sell or move stock, run a resolver
 * or delete expired linked keys. Private to engine/merge/.
 *
 * Stock waits until each cluster that shares the key has confirmed a new write. The other rights must also work with
 * one-way links, on which nothing is confirmed. They wait for new progress from the clusters that may have lost writes.
 * All of them also wait for the clusters that only pull.
 */
#ifndef DW_ENGINE_MERGE_RECOVERY_H
#define DW_ENGINE_MERGE_RECOVERY_H

#include "engine/merge/state.h"

/* Fill `recovery` of a state. The second takes the engine's mutex, so it follows the reads. */
int recovery_read(const struct keyspace *, struct merge_recovery *);
void recovery_judge(dw_engine *, struct merge_state *);

/* As in struct stability. Takes the engine's mutex. */
bool recovery_follows_loss(dw_engine *, struct merge_origin);

static inline bool recovery_is_unfinished(const struct merge_state *s) {
  return s->recovery.is_needed || s->recovery.awaits_puller;
}

static inline bool rule_is_exclusive(struct merge_rule rule) {
  return rule.kind == MERGE_HOME || rule.kind == MERGE_BOUNDED;
}

/* Returns the rights that must wait for the cluster or the link of this row of the progress. */
enum { STOCK_WAITS = 1, OTHER_RIGHTS_WAIT = 2 };
unsigned recovery_waits_for(dw_engine *, const struct merge_state *, const struct merge_row *);

/* Returns true if a link for some keys of the prefix has not caught up, and its source is not known otherwise. */
bool recovery_has_new_link(const struct merge_state *, struct slice prefix);
/* Returns true if other clusters may have writes to keys of the prefix that this one had and has lost. */
bool recovery_awaits_others(dw_engine *, const struct merge_state *, struct slice prefix);

/* Returns a cluster that pulls keys of the prefix and has confirmed no epoch that ends after the LSN, or 0. */
uint64_t recovery_find_unconfirmed(dw_engine *, const struct merge_state *, dw_lsn, struct slice prefix);

int token_times_read(const struct keyspace *, struct token_times *);
/* Returns the latest time that the token of a write can have, if that write was made by `now_ms`. */
uint64_t token_times_latest_ms(dw_engine *, uint64_t now_ms);

bool recovery_knows_other_cluster(const struct merge_state *);
/* Returns the time to which the ROW_LOSS_TIME must go back, because a fast clock has been corrected or forgotten, or 0.
 */
uint64_t recovery_corrected_loss_ms(dw_engine *, const struct merge_state *);

bool recovery_has_given_up(const struct merge_state *, uint64_t cluster); /* see dw_merge_stop_waiting */

/* pullers.c. The first returns true if a cluster that only pulls may have writes that its source has lost. The second
 * does so for one ROW_PULLED, unless the operator has given those writes up. */
bool pullers_may_have_lost_writes(const struct merge_state *, struct slice key);
bool puller_is_awaited(const struct merge_state *, const struct merge_row *, struct slice prefix);
/* Returns true if the cluster of this row only pulls keys of the prefix from this one, and has not connected without
 * lost writes since an epoch began at the LSN. dw_merge_stop_waiting also clears it. */
bool puller_lacks_clearance(const struct merge_state *, const struct merge_row *, dw_lsn, struct slice prefix);
/* Returns the first LSN of the newest epoch that may have lost a write with the default options, or 0. */
dw_lsn recovery_last_possible_loss(dw_engine *);
/* Returns false for this cluster, and for one that links back, is forgotten or has unlinked the key. */
bool puller_only_pulls(const struct merge_state *, uint64_t cluster, struct slice key);
/* Returns true while the pullers that an earlier release has recorded may still lack their rows. */
bool pullers_may_be_unknown(dw_engine *, const struct merge_state *);
/* These take a ROW_PULLED with a puller and a prefix, and set the origin with which to store it. The second is for a
 * puller that an earlier release has recorded. */
enum merge_puller_state puller_judge(dw_engine *, const struct merge_state *, const struct merge_rows *hello,
                                     bool has_lost_writes, struct merge_row *);
bool puller_needs_first_row(const struct merge_state *, struct merge_row *);

/* lost_links.c. The first returns true if this cluster may have lost the first link of some `home` or `bounded` keys,
 * and takes the engine's mutex. The second then tells which keys wait. They need not be linked. */
bool lost_links_are_possible(dw_engine *, const struct merge_state *);
bool lost_links_cover(const struct merge_state *, struct slice key);
static inline bool recovery_may_lack_link(const struct merge_state *s, struct slice key) {
  return s->recovery.lacks_link && lost_links_cover(s, key);
}
bool lost_links_bring_keys(const struct merge_state *); /* it has linked stock or home keys from before such a link */
bool lost_links_note_caught_up(struct merge_state *, struct slice prefix); /* if true, the caller saves the progress */

/* starts.c. The first returns true if the row is of a puller that must still confirm this cluster's start. */
bool starts_awaits(const struct merge_state *, const struct merge_row *);
bool starts_awaits_any(const struct merge_state *);
/* Makes a ROW_CONNECTED of a row with a puller and a prefix. Returns false if the puller knows a replacement. */
bool starts_accept_hello(dw_engine *, const struct merge_state *, const struct merge_rows *hello, struct merge_row *);

/* The rest is for decide functions. */

int lost_links_note_settings(struct merge *, dw_batch *out);                  /* after they have changed */
int lost_links_note_link(struct merge *, dw_batch *out, struct slice prefix); /* before the prefix is linked */
int lost_links_dismiss(struct merge *, dw_batch *out);                        /* the operator knows that none is lost */
int lost_links_note_gap(struct merge *, dw_batch *out); /* before the last gap is recorded as passed */

/* starts.c. The first is the part of recovery_check_spending for dw_merge_confirm_starts. The commit of a prepared
 * transaction gets DW_TIMEOUT, because it must be tried again. */
int starts_await_confirmation(struct merge *, struct write_view *, struct slice key, const char *action);
/* Confirms this start in place of one puller, or of all if `cluster` is this one. If that ends a wait, it returns true,
 * and the caller saves the progress. */
bool starts_confirm(struct merge_state *, uint64_t cluster);

/* Returns true if this cluster must catch up before it uses its rights to the key. */
bool recovery_waits(const struct merge *, struct slice key);
/* Returns DW_CONFLICT in that case. `action` completes "it cannot" in the message. */
int recovery_check(const struct merge *, struct slice key, const char *action);
/* Returns DW_CONFLICT if this cluster knows that it was replaced. No other cluster would take its write. */
int recovery_check_not_replaced(const struct merge *, struct slice key);
/* Like recovery_check, for a write that pays or sells. After a start, it also waits to hear whether this cluster has
 * been replaced meanwhile, and can then return DW_TIMEOUT too. */
int recovery_check_spending(struct merge *, struct write_view *, struct slice key, const char *action);
/* Call it before `joined` replaces the loaded record. If that brings back a lost write, it records the loss. The write
 * may have been a refund or a confirmation, so the key's open reservations then lose their refunds. */
int recovery_note_returned_write(struct merge *, struct write_view *, dw_batch *out, const struct merge_key *);
/* The trigger's `may_refund`. A snapshot does not show which counters the lost writes of a retired origin changed. */
bool recovery_may_refund(struct write_view *, const void *key, size_t klen, dw_lsn reserved);
/* retries.c. The first two are for the trigger. Call the third before adding another cluster's ROW_SEEN. */
int recovery_check_token(struct write_view *, const dw_token *, const struct block_need *, enum token_attempt,
                         bool has_key);
int recovery_check_reservation(struct write_view *, const void *key, size_t klen, dw_lsn reserved, bool refunds);
int recovery_note_loss(struct merge *, struct write_view *, const struct merge_row *seen, bool *changed);
int recovery_note_join(struct merge *); /* call it before adding a cluster's name. The caller saves the progress */
int recovery_record_loss(struct merge *, struct write_view *, bool *changed); /* the caller saves the progress */
/* token_times.c. The first is the trigger's `use_token`. The second stores what merge_note_token_time has noted. */
int token_times_note(struct write_view *, const dw_token *, dw_batch *out);
int token_times_store(struct merge *, dw_batch *out);
/* Returns how far the token of a write that a failover has lost can be ahead of that write. */
uint64_t token_times_lead_ms(const struct merge *);
/* A restore that applies a later erasure drops stock that the other clusters have sold since. The first function notes
 * that in the progress, until it has caught up. The second takes any cluster's progress. It can also return true for
 * another key, because only 11 bits of a hash remain of the erased name. */
int recovery_note_erased_stock(struct merge *, struct slice key, bool *changed);
bool recovery_has_erased_stock(const struct merge_rows *progress, struct slice key);
/* Returns true until the other clusters can cancel that stock. They must not purge their files before then. */
bool recovery_holds_erasures(const struct merge_state *);
/* Makes a cluster that knows no other one wait as if it had noticed an earlier life. */
int recovery_await_first_link(struct merge *, dw_batch *out);
/* Records which cluster has the rights, unless that is known. */
int recovery_note_owner(struct merge *, dw_batch *out);
/* Ends the recovery, or makes a write for the other clusters to confirm and sets *waiting. The caller saves the mark.
 */
int recovery_step(struct merge *, struct write_view *, dw_batch *out, bool *waiting);

/* These take another cluster's progress, and set *changed if the caller must save its own. Call the first before the
 * records of a snapshot, and the second after the progress is merged. */
int recovery_notice_earlier_life(struct merge *, struct write_view *, dw_batch *out, const struct merge_rows *sent,
                                 bool *changed);
int recovery_notice_progress(struct merge *, const struct merge_rows *sent, uint64_t sender, bool *changed);
/* For the second of these. Returns true if it has ended a prefix's wait, so that a later cluster is not awaited. */
bool recovery_end_wait_after_relinking(dw_engine *, struct merge_state *, const struct merge_rows *sent);

#endif
