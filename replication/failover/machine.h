/* One node's part in automatic failover: who holds the lease is primary. Pure: time, answers and the node's own status go
 * in, actions come out. Whoever carries them out (replication/failover/run.c, or a simulation) does one at a time.
 *
 *                      +--------------------------------------------------------------+
 *                      v                                                              |
 *   WAITING --no leader--> STANDING --its turn--> TAKING --compare-and-swap--> PROMOTING --> LEADING <--> KEPT
 *      ^                      |                     |  lost the race              | refused     |  can't   | too few
 *      |                      |somebody leads       |                             |             |  renew   | followers
 *      +----------------------+---------------------+-----------------------------+-------------+----------+
 *
 * The coordinator (etcd; coordinator.h) holds, under the cluster's name:
 *
 *   leader       who is primary: node, addresses, epoch (0 until it is promoted). Lives and dies with its holder's lease
 *   members/ID   what each node has, with its lease: published when something of it changes, and when nobody leads
 *   record       the last promotion: term, node, and when the last failovers were. Has no lease
 *   cluster      whose name it is: the id of the cluster that had the lease first under it
 *   regions      which regions are in sync (machine_regions.c). Has no lease
 *   pause        while it exists nobody takes over from somebody else
 *
 * THE DEADLINE. A lease is counted from the moment when its last successful renewal was *sent*, by this node's monotonic
 * clock, and only for four fifths of its TTL; the coordinator counts the whole TTL from when it got it. So a primary
 * stops (DEMOTE) at least a fifth of the TTL before its key can vanish, as long as clocks run equally fast to 25 % and
 * the process runs. A process that was stopped past its deadline finds out when it runs again; what it answers before
 * that is held harmless by promises, not by this file: docs/internals/decisions/0007-epochs-promises-promotion.md.
 *
 * EARLY. Waiting for a lease of 5 s costs 5 s. So the lease may be taken from a holder that (1) missed its renewals,
 * (2) whose stream to this node has ended and (3) whose host answers that nobody listens there (connection refused).
 * Whoever is only slow, stopped or cut off refuses no connection, and is given its whole lease. Renewing a lease
 * changes no key, so a leader that may have been suspected puts its member key anew before the renewal counts, and the
 * compare-and-swap demands that this key has not moved since.
 *
 * TERMS. A promotion's term is claimed in the record by compare-and-swap, together with the lease, before the promotion begins; the
 * exact epoch follows in a transaction of its own. Half of a pair can be promoted without the other half, by its own promise: it may
 * know nothing of the other's last epoch, but the record does. Promoted by hand below the epoch on record, it steps down and is
 * promoted anew.
 *
 * WRITES. A coordinator keeps the history of its keys until somebody compacts it: what is written again and again fills
 * it. So nothing is, but while a member is there that knows no other sign of life (failover_member.by_lease).
 *
 * STRANGERS. Two clusters can be given one name by mistake. The first one to lead has it (machine_cluster_name.c); a node of
 * another cluster has no lease and no member key, is not promoted, and what it has, or had published, counts for nobody.
 *
 * Nothing here is trusted with data: a promotion that this file asks for needs the promises of nodes - acks, and is refused
 * if somebody has more. A wrong decision costs time.
 */
#ifndef DW_REPLICATION_FAILOVER_H
#define DW_REPLICATION_FAILOVER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "replication/membership/region_record.h"
#include "wal/base/hash.h"

#define FAILOVER_MEMBERS 64u
#define FAILOVER_STAMPS 16u
#define FAILOVER_TEXT 64u
#define FAILOVER_WHY 240u

enum failover_state { FO_WAITING, FO_STANDING, FO_TAKING, FO_PROMOTING, FO_LEADING, FO_KEPT, FO_STOPPED };

/* Strings are borrowed for the machine's life. */
struct failover_options {
  uint64_t node_id;
  const char *region, *preferred_region; /* "": none */
  const char *address;                   /* that other nodes connect to */
  const char *client_address;            /* "": unknown */
  const char *peers;                     /* the other nodes' addresses, separated by commas; may be NULL */
  uint32_t priority;                     /* 0: never promoted */
  uint32_t nodes, acks;                  /* of the cluster, this one included; but see failover_membership */
  bool first;                            /* takes the lease of a cluster that has no record yet */
  bool wait_for_peers;                   /* `first` applies only once all `peers` are known to have no data */
  bool keep;                             /* serves on without the coordinator, as long as enough followers confirm */
  bool early;                            /* see above */
  uint64_t ttl_ns, renew_ns, poll_ns;
  uint64_t candidate_wait_ns; /* for each better candidate, and for those that have not been seen */
  uint64_t cooldown_ns;       /* between two failovers */
  uint32_t missed_renewals, max_per_hour; /* 0 per hour: no cap */
};

/* Does a node have enough free disk space to work as the primary? */
enum failover_space { FO_SPACE_UNKNOWN, FO_SPACE_OK, FO_SPACE_LOW };

/* What the node's membership record says. If there is one, it overrides `nodes`, `acks`, `priority` and `region` of the
 * options, and the coordinator keys of nodes that are not its voters are ignored. */
struct failover_membership {
  uint32_t voter_count; /* 0: there is no record, or the engine is not open */
  uint64_t voters[FAILOVER_MEMBERS];
  uint64_t version;
  bool pending;
  uint32_t acks, priority;
  char region[FAILOVER_TEXT];
  char old_region[FAILOVER_TEXT]; /* as in promotion_config */
  bool no_vote;        /* this node is not a voter; also set without a record, if it has no peers */
  bool old_acks_short; /* the record is pending, and too few voters of the previous version follow this node */
  bool by_region;      /* "ack-regions" is set, so only `has_quorum` tells whether enough followers are connected */
  bool has_quorum;
  uint64_t regions_since; /* member_record.regions.since */
};

/* The node as its engine reports it. */
struct failover_status {
  bool open;     /* false: it waits for PROMOTE or FOLLOW to be opened as primary or follower; then has_data: the directory exists,
                    and epoch: the last one that it has begun */
  bool primary;  /* and not fenced */
  bool fenced;   /* a primary that is: it must become a follower before it can be promoted */
  bool handed_over; /* it was fenced by a switchover */
  bool healthy;  /* log and store work */
  bool hangs;    /* ... they do not because the disk does not answer */
  bool removed;  /* it was removed from the cluster; `healthy` is then false, too */
  bool disk_full;  /* writes that add data are refused */
  bool store_full; /* deletes are refused, too */
  enum failover_space space;
  uint32_t caught_up_count;
  uint64_t caught_up[FAILOVER_MEMBERS]; /* primary: ids of the voting followers that lag by less than a second */
  bool has_data;
  bool link_up;  /* follower: its primary talks to it */
  bool at_tail;  /* and has nothing more to send: lag_ms tells when a primary confirmed that */
  bool all_sync; /* every write waits for `acks` followers, unless a client asks for less */
  uint32_t sync_followers;
  uint64_t epoch, durable_lsn;
  uint64_t promised_epoch;
  uint64_t lag_ms; /* age of the data; UINT64_MAX: unknown */
  uint32_t load;   /* of its machine: processes that want to run, per hundred processors */
  char following[FAILOVER_TEXT];
  struct hash128 cluster; /* its data is of this one; zero: of none yet */
  struct failover_membership membership;
  struct region_request regions;
};

struct failover_leader {
  uint64_t node_id, lease, epoch; /* epoch 0: not promoted yet */
  int64_t revision;
  char address[FAILOVER_TEXT], client[FAILOVER_TEXT];
};
struct failover_member {
  uint64_t node_id, epoch, durable_lsn, lag_ms;
  uint32_t priority, load;
  bool primary, healthy, has_data;
  enum failover_space space; /* unknown for older releases */
  bool by_lease; /* it judges others by their leases. An older version takes a key that is not rewritten for dead */
  int64_t revision;
  char region[FAILOVER_TEXT], address[FAILOVER_TEXT];
  struct hash128 cluster; /* zero: none yet, or an older version, which does not tell */
};
struct failover_record {
  uint64_t term, epoch, node_id;
  uint64_t members_version; /* the newest committed membership version; 0 if there is none */
  uint32_t count; /* of stamps, oldest first */
  uint64_t stamps_ms[FAILOVER_STAMPS]; /* wall clock: failovers only, not first starts and returns */
  int64_t revision;
};
/* Everything under the cluster's name at one revision. */
struct failover_view {
  bool has_leader, has_record, paused;
  struct hash128 cluster; /* whose name it is; zero: nobody has said so yet */
  int64_t cluster_revision;
  struct failover_leader leader;
  struct failover_record record;
  struct region_record regions;
  uint32_t member_count;
  struct failover_member members[FAILOVER_MEMBERS];
};

enum failover_action_kind {
  /* requests to the coordinator: answered by failover_answer before the next one is given out */
  FO_GRANT,   /* a lease of ttl */
  FO_RENEW,   /* `lease` */
  FO_LOOK,    /* the whole view */
  FO_AGE,     /* how long ago was `lease` renewed? */
  FO_SURVEY,  /* does it take writes? */
  FO_PUBLISH, /* put `member` with `lease`; if if_leading: only while the leader key has this lease */
  FO_TAKE,    /* put `leader` with `lease`, `record`, and `cluster` if it is not zero, if all `expect` */
  FO_RECORD,  /* likewise, if the leader key has this lease */
  FO_CLAIM,   /* put `cluster` if there is none, and the leader key is as expected */
  FO_REGIONS, /* put `regions` if the key has its revision; if if_leading: only while the leader key has this lease */
  FO_RESIGN,  /* delete the leader key if it has this lease */
  FO_REVOKE,  /* `lease`: leader and member go with it */
  FO_PROBE,   /* does `address` refuse connections? */
  /* to the node */
  FO_PROMOTE,  /* become primary within timeout_ns (open as it, if not open); answered by failover_promoted, other actions may come before */
  FO_FOLLOW,   /* follow `address`; "": nobody, only for one that is not open */
  FO_DEMOTE,   /* acknowledge nothing, follow nobody */
  FO_RESTRICT, /* `on`: take no writes but those that wait for `acks` followers */
  FO_REGIONS_REPLY, /* pass `reply` to the node */
  FO_AUDIT
};

struct failover_expect {
  int64_t leader_revision; /* 0: there is none */
  int64_t record_revision; /* 0: there is none */
  int64_t cluster_revision; /* likewise */
  uint64_t member_id;      /* 0: do not ask; else this member's revision is as follows */
  int64_t member_revision;
  bool unpaused;           /* nobody has paused failover */
};

struct failover_audit {
  const char *event; /* static */
  char why[FAILOVER_WHY];
  uint64_t from_node, to_node, from_epoch, to_epoch, from_lsn, to_lsn;
  uint64_t duration_ns;
  bool routine; /* part of a first start or of the last primary's return, not of a failover */
};

struct failover_action {
  enum failover_action_kind kind;
  uint64_t timeout_ns; /* of a request: it has failed if it takes longer */
  uint64_t lease;
  uint64_t term; /* FO_PROMOTE: the one that was claimed; the epoch is of it or of a later one */
  bool if_leading, on;
  bool was_last_primary; /* FO_PROMOTE: by the coordinator's record, no other node has led since this one */
  bool fetch; /* FO_FOLLOW: only fetch the log of `address`; repeated until the node has it */
  struct failover_expect expect;
  struct failover_leader leader;
  struct failover_member member;
  struct failover_record record;
  struct failover_audit audit;
  struct region_record regions;
  struct region_reply reply;
  struct hash128 cluster;
  char address[FAILOVER_TEXT];
};

struct failover_answer {
  /* DW_OK; DW_NOT_FOUND: the lease is gone; DW_NO_SPACE: it takes no writes, nothing was done; anything else: no
   * answer, it may have been done or not */
  int rc;
  uint64_t lease, ttl_ns; /* FO_GRANT, FO_RENEW */
  uint64_t idle_ns;       /* FO_AGE: not renewed for at least so long */
  bool done;              /* transactions: the conditions held; FO_PROBE: refused; FO_SURVEY: it takes writes */
  const struct failover_view *view; /* FO_LOOK */
  const char *why;        /* of a failure */
};

struct failover;

struct failover *failover_create(const struct failover_options *); /* NULL: no memory */
void failover_destroy(struct failover *);

/* Tells time and status; call it before failover_next, and whenever failover_wake says so. wall_ms is compared with what
 * other nodes have written, for the cool-down alone. */
void failover_step(struct failover *, uint64_t now_ns, uint64_t wall_ms, const struct failover_status *);
/* What to do now; false: nothing. */
bool failover_next(struct failover *, struct failover_action *);
/* When to call failover_step again after failover_next had nothing to do: later than now; UINT64_MAX: something has to happen. */
uint64_t failover_wake(const struct failover *);
void failover_answer(struct failover *, uint64_t now_ns, const struct failover_answer *);
void failover_promoted(struct failover *, uint64_t now_ns, int rc, const char *why);
/* DEMOTE was not carried out: it is asked for again. Whoever carries it out lets the node acknowledge nothing all the same. */
void failover_not_demoted(struct failover *, uint64_t now_ns);
/* Who may take over from this node, which is the primary and is to stop: the best first, all of them taken to have its whole log by
 * then. Nobody while failover is paused or nobody could take the lease. A planned change: neither cool-down nor cap hold it
 * back. False: a view is needed that was asked for after since_ns; call it again after the next answer. */
bool failover_heirs(struct failover *, uint64_t since_ns, uint64_t ids[FAILOVER_MEMBERS], uint32_t *count);
/* Takes priority, early, candidate_wait_ns, cooldown_ns and max_per_hour anew: they say who stands and when, and no
 * promise rests on them. */
void failover_tune(struct failover *, const struct failover_options *);
/* Steps down, gives the lease back; then the state is FO_STOPPED. */
void failover_stop(struct failover *);

/* Returns how many followers must acknowledge a write while the primary has no lease. */
uint32_t failover_acks(const struct failover *);

/* May this node acknowledge writes at this moment, as far as its lease is concerned? */
bool failover_may_acknowledge(const struct failover *, uint64_t now_ns);

/* Until when what this node says as primary is true, by the same clock: UINT64_MAX without an end (KEPT), 0: it has no lease. */
uint64_t failover_serves_until(const struct failover *);
/* Until when it may begin writes as a primary that a lease made; UINT64_MAX: it is none, but perhaps one that was promoted by
 * hand. From then on only those that wait for *acks followers, 0: none at all. */
uint64_t failover_writes_until(const struct failover *, uint32_t *acks);

struct failover_report {
  enum failover_state state;
  bool reachable, paused, has_leader, restricted;
  bool stranger;        /* another cluster has the name: this node takes no part */
  bool writable;        /* the coordinator takes writes; if not, nobody can take the lease */
  bool never_compacted; /* it has all its history yet: perhaps nobody ever does */
  uint64_t database_bytes;
  uint64_t lease_left_ms; /* until this node's deadline */
  uint64_t term, leader_node, failovers;
  uint64_t epoch; /* of this cluster's last primary, by the coordinator's record; 0 if unknown */
  uint64_t cooldown_left_ms;
  uint32_t failovers_left; /* until max_per_hour is reached; UINT32_MAX: there is no limit */
  char leader[FAILOVER_TEXT], leader_client[FAILOVER_TEXT];
  bool held_back; /* there is no primary, and this node is not a candidate */
  char decision[FAILOVER_WHY];
  char score[FAILOVER_WHY]; /* as it stands now; a primary that lives counts as a better one */
};
void failover_report(const struct failover *, uint64_t now_ns, struct failover_report *);
const char *failover_state_name(enum failover_state);

#endif
