/* The checks on the membership record in one node's status. See findings.h. Only the primary reports them, because it
 * carries out the changes and sees the learners. */
#include "replication/server/status/findings/findings.h"
#include "replication/server/status/status_fields.h"

#define PENDING_MS 5000.0     /* a change normally commits within milliseconds */
#define START_MS 30000.0      /* the time that a new node gets to start and connect */
#define CATCH_UP_MS 3600000.0 /* the time that a connected learner gets to copy the data */

struct look {
  struct findings *all;
  const cJSON *status;
  const char *self; /* the node's address for commands */
  double age_ms;    /* of this version of the record */
};

/* @finding membership-pending (critical): A membership change has been
 *   [pending](docs/operations/members.md#when-a-change-stays-pending) for 5 seconds, and writes wait behind it. */
static void look_at_pending(const struct look *l) {
  const cJSON *membership = field_object(l->status, "membership");
  if (!field_true(membership, "pending") || l->age_ms < PENDING_MS) return;
  struct finding *f =
      findings_add(l->all, "membership-pending", FINDING_CRITICAL, "",
                   "A membership change has been pending for %s, and no later write can commit before it does. Too few "
                   "voters have acknowledged version %.0f",
                   words_time(l->age_ms).text, field_number(membership, "version"));
  sentences_add(f->advice,
                "Bring the missing voters back, and the change will commit. If they are permanently gone, "
                "repeat the change with --force, or run 'dabbawal member remove %s MEMBER --force' for each of them",
                l->self);
  sentences_add(f->advice, "Nodes that miss a forced change can elect a second primary if they return, and "
                           "acknowledged writes are then lost");
}

static const char too_slow[] = "it has not caught up with the primary";

/* Returns why a learner is not getting its vote, or NULL if it may still get it. */
static const char *obstacle(const struct look *l, const char *id, const cJSON *follower) {
  if (l->age_ms < START_MS) return NULL;
  if (!*id) return "no node has answered at its address";
  if (field_is(l->status, "node_id", id) || field_find(field_object(l->status, "quorum"), "peers", "node_id", id))
    return "the node at its address has the id of another member";
  if (!field_connected(follower)) return "it does not follow the primary";
  return l->age_ms < CATCH_UP_MS ? NULL : too_slow;
}

/* @finding learner-no-region (warning): A new member gets no vote, because it has no region and `ack-regions` is
 *   set.
 * @finding learner-stalled (warning): A [new member](docs/operations/members.md#add-a-node) does not follow the
 *   primary 30 seconds after the last membership change, or has not caught up after an hour.
 * @finding learner (note): A new member has no vote yet. */
static void look_at_learner(const struct look *l, const cJSON *learner) {
  const char *id = field_id(learner, "node_id"), *address = field_text(learner, "address");
  const cJSON *follower = field_find(l->status, "followers", "node_id", id);
  const char *why = obstacle(l, id, follower);
  struct finding *f;
  if (field_connected(follower) && field_lacks_region(l->status, field_membership_entry(l->status, id))) {
    f = findings_add(l->all, "learner-no-region", FINDING_WARNING, id,
                     "The new member %s gets no vote, because it has no region and the cluster uses ack-regions",
                     address);
    sentences_add(f->advice, "Run 'dabbawal member set %s %s region=NAME'", l->self, address);
    return;
  }
  if (!why) {
    f = findings_add(l->all, "learner", FINDING_NOTE, id, "The new member %s has no vote yet", address);
    sentences_add(f->advice, "Wait: the member gets its vote when it follows the primary and has caught up");
    return;
  }
  f = findings_add(l->all, "learner-stalled", FINDING_WARNING, id,
                   "The new member %s still has no vote after %s, because %s", address, words_time(l->age_ms).text,
                   why);
  sentences_add(f->advice, "%s",
                why == too_slow ? "Check the node's disk, CPU and network"
                                : "Check that the new node runs as a follower of the primary, with this --listen "
                                  "address and a node id of its own");
  sentences_add(f->advice, "To cancel the addition, run 'dabbawal member remove %s %s'", l->self, address);
}

/* @finding member-replaced (warning): A node with another data directory responds at the address of a voter, and has
 *   not [taken its place](docs/operations/members.md#replace-an-emptied-node) yet. */
static void look_at_voter(const struct look *l, const cJSON *voter) {
  const char *id = field_id(voter, "node_id"), *other = field_id(voter, "replaced_by");
  if (!*other) return;
  struct finding *f = findings_add(
      l->all, "member-replaced", FINDING_WARNING, id,
      "Voter %s cannot vote, because a node with another data directory answers at its address %s. That node has id %s",
      field_node_label(l->status, id), field_text(voter, "address"), other);
  sentences_add(f->advice,
                "If that node replaces the voter, make it follow the primary; it gets the vote when it has caught up. "
                "If the voter has moved, run 'dabbawal member set %s %s address=HOST:PORT'",
                l->self, id);
}

void findings_of_membership(struct findings *all, const cJSON *status, const char *self) {
  const cJSON *one, *quorum = field_object(status, "quorum");
  const cJSON *learners = field_list(quorum, "learners"), *voters = field_list(quorum, "peers");
  const struct look l = {all, status, *self ? self : "HOST:PORT", field_number(quorum, "version_age_ms")};
  if (!field_is(status, "role", "primary") || field_true(status, "fenced")) return;
  look_at_pending(&l);
  cJSON_ArrayForEach(one, learners) look_at_learner(&l, one);
  cJSON_ArrayForEach(one, voters) look_at_voter(&l, one);
}
