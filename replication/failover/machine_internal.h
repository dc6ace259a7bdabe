/* Inside of the failover machine: machine.c moves it, machine_choose.c judges who should lead. */
#ifndef DW_REPLICATION_FAILOVER_INTERNAL_H
#define DW_REPLICATION_FAILOVER_INTERNAL_H

#include "replication/failover/machine.h"

#define AUDITS_MAX 8u

/* When this node first saw a member in its present revision, by its own clock. */
struct member_seen {
  uint64_t node_id;
  int64_t revision;
  uint64_t since_ns;
};

/* machine_disk_full.c's. */
struct failover_yield {
  uint64_t full_since_ns; /* 0: the disk is not full, or this node does not lead */
  uint64_t until_ns, next_ns;
  bool active; /* st.healthy is false only so that another node takes over */
};

/* machine_successor.c's. */
struct failover_successor {
  uint64_t led_term;       /* the record's term when a promoted leader was last seen */
  uint64_t since_ns;       /* since when a successor could have taken the lease */
  uint64_t voted_until_ns; /* the end of the wait after a vote */
  uint64_t heard_until_ns; /* the end of the wait after the stream was last up */
  bool restarted;          /* the node's last vote was given before this process started */
};

/* machine_regions.c's. */
struct failover_regions {
  uint64_t id;   /* of the node's current request */
  bool open;     /* it has no reply yet */
  bool asked;    /* the request that is out was sent for it */
  bool answered; /* `reply` is to be passed on */
  struct region_reply reply;
};

struct failover {
  struct failover_options opt;
  enum failover_state state;
  uint64_t now, wall_ms;
  struct failover_status st;
  struct failover_yield yield;
  struct failover_successor successor;
  struct failover_regions regions;
  uint64_t own_epoch; /* the last one that it has begun, as far as it was seen */

  /* the request that is out */
  bool asking;
  enum failover_action_kind asked;
  uint64_t asked_ns;
  uint64_t last_ns[FO_PROBE + 1]; /* when each kind was last asked for: whoever has waited longest is next */

  /* the lease */
  uint64_t lease, valid_until_ns; /* 0: none */
  bool spent;                     /* the leader key was asked for with it: the next time there must be a new one */
  uint64_t demote_at, renew_at, publish_at, look_at, grant_at, follow_at, fetch_at, probe_at, retry_at, resign_at;
  uint64_t renewed_ns; /* when the last renewal that was answered was sent */
  /* This leader may have been suspected meanwhile: its renewal counts, until then, once its member key is put anew. */
  bool anew;
  uint64_t anew_until_ns;
  bool reachable, full;
  uint64_t survey_at;

  uint64_t heard_ns; /* nothing spoke against a primary at the other end of the link, by then */

  /* what was seen */
  bool seen;               /* a view at all */
  uint64_t recorded_epoch; /* the highest that any view has had on record for this cluster */
  struct failover_view view;
  uint64_t view_sent_ns, look_took_ns;
  int64_t leader_revision;
  uint64_t record_since_ns; /* the last failover on record is at least that old */
  struct member_seen members[FAILOVER_MEMBERS];
  uint32_t member_count;
  bool refused;           /* the leader's host says that nobody is there, since its last renewal */
  uint64_t idle_ns;       /* for so long, at least, the leader had not renewed when that was asked for last */
  uint64_t renewed_by_ns; /* its last renewal was not later; 0: unknown */
  uint64_t aged_ns;       /* when that was asked for last */
  uint64_t age_at, quick_until_ns;
  uint64_t
      unsure_until_ns; /* the last lease may have ended before its time; by then its holder has stopped all the same */

  /* standing */
  bool lost; /* there is no leader, or a dead one */
  struct failover_member published;
  bool unpublished; /* not with this lease */
  uint64_t lost_ns, published_ns, not_before_ns, took_ns, odd_since_ns, began_ns;
  uint64_t resigned_epoch;       /* not_before_ns applies only until a newer epoch is known */
  unsigned failed;               /* promotions of this node, one after another, and nobody else's came about */
  bool stamp;                    /* the promotion under way is a failover */
  struct failover_leader before; /* whom it replaces */
  uint64_t before_lsn;
  uint64_t term;
  uint64_t claimed_over; /* the log's epoch when it asked for the lease; UINT64_MAX: it was not open yet */

  bool unleased;  /* primary without a lease, and nobody to ask for one */
  bool makes_way; /* fenced, and given a moment to be told whom to follow */
  bool stranger;  /* it was said that another cluster has the name */

  /* to be done */
  bool want_demote, want_resign, want_promote, promoting, want_record, stopping, say_promoted;
  bool restricted, want_restricted;
  bool opening; /* told to be opened as a follower, and not open yet: nothing else can become of it meanwhile */
  struct failover_audit audits[AUDITS_MAX];
  unsigned audit_count;
  uint64_t failovers;
  char decision[FAILOVER_WHY], score[FAILOVER_WHY], held[FAILOVER_WHY];
};

/* What keeps this node from standing; false: nothing. */
bool failover_held(const struct failover *, char why[FAILOVER_WHY]);
/* With wait_for_peers and no record: this node or a peer has data, or a peer has not registered yet. */
bool failover_cluster_may_exist(const struct failover *);
bool failover_returns(const struct failover *);
const struct failover_member *failover_superseded(const struct failover *); /* by whom; NULL: not */
/* How many living candidates are better; the score's parts as text. `missing`: nodes that have not been seen alive. */
uint32_t failover_rank(const struct failover *, char score[FAILOVER_WHY], uint32_t *missing);
/* > 0: a is the better primary. */
int failover_compare(const struct failover_options *, const struct failover_member *a, const struct failover_member *b);
void failover_self(const struct failover *, struct failover_member *);
uint64_t failover_publish_due(const struct failover *);
/* FO_AGE's answer. */
void failover_take_age(struct failover *, uint64_t idle_ns);
/* The leader missed its renewals, as far as this node can see. */
bool failover_suspect(const struct failover *);
bool failover_primary_talks(
    const struct failover *); /* the stream is catching up, or a primary has confirmed it recently */
bool failover_fresh(const struct failover *, const struct failover_member *);
uint32_t failover_count_last_hour(const struct failover *);
void failover_report_limits(const struct failover *, struct failover_report *); /* the cool-down and the cap */
/* machine_disk_full.c. Called with each new status; clears st.healthy while this node steps aside because its disk is
 * full. */
void failover_judge_space(struct failover *);
/* machine_successor.c. Called with each new status; `voted`: the node has just promised a newer epoch. */
void failover_successor_step(struct failover *, bool voted);
void failover_keep_key_for_successor(struct failover *); /* called when a leader finds that it is fenced */
/* Returns true if a node that an operator or a stopping primary has chosen is about to take the lease. */
bool failover_awaits_successor(const struct failover *);
/* machine_membership.c. These return the value from the membership record if there is one, else from the options. */
uint32_t failover_nodes(const struct failover *);
uint32_t failover_priority(const struct failover *);
const char *failover_region(const struct failover *);
/* Returns true if the node is a voter of the record, or if there is no record. */
bool failover_is_voter(const struct failover *, uint64_t node_id);
/* Returns true if the node with this key could be promoted automatically. */
bool failover_eligible(const struct failover *, const struct failover_member *);
/* Returns the membership version that a leader puts into the coordinator's record. */
uint64_t failover_members_version(const struct failover *);
/* Returns true if this node lacks a committed membership change, which may be its own removal. */
bool failover_members_outdated(const struct failover *);
/* Such a node may not stand, so it cannot fetch the change in a promotion. If there is no primary and no candidate has
 * a longer log, returns the voter that it should follow instead. Otherwise returns NULL. */
const struct failover_member *failover_members_source(const struct failover *);
/* Returns true if the node needs such a voter, but no key in the coordinator shows a longer log. */
bool failover_members_source_unlisted(const struct failover *);
/* machine_regions.c. These take each new status, each view, and the answer to FO_REGIONS. */
void failover_regions_step(struct failover *);
void failover_regions_viewed(struct failover *);
void failover_regions_written(struct failover *, const struct failover_answer *);
bool failover_regions_due(const struct failover *); /* returns true if FO_REGIONS may be sent */
bool failover_out_of_sync(const struct failover *, const char *region);
/* Returns true if a promotion has claimed a higher term than that of this node's log. */
bool failover_term_claimed(const struct failover *);
/* machine_cluster_name.c. Another cluster has the name: this node takes no part. */
bool failover_stranger(const struct failover *);
/* It can say whose the name is, and nobody has yet. */
bool failover_may_claim(const struct failover *);
/* Takes out members of other clusters. */
void failover_drop_strangers(const struct failover *, struct failover_view *);
/* Takes a view and notes what has moved since the last one. */
void failover_take_view(struct failover *, const struct failover_view *, uint64_t sent_ns);

#endif
