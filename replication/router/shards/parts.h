/* The state of a front (front.h), which the files of this folder share. */
#ifndef DW_ROUTER_SHARDS_PARTS_H
#define DW_ROUTER_SHARDS_PARTS_H

#include "replication/router/client.h"
#include "replication/router/shards/shard_table.h"

enum part_state { PART_WAITS, PART_SENT, PART_DONE };

/* What one shard must do for a request. The request owns it. */
struct part {
  struct part *next;   /* of the same request */
  struct part *behind; /* in the same lane */
  size_t request;      /* its index in the front's queue */
  enum part_state state;
  int slot;          /* the part follows it. NO_SLOT: the part goes only to `shard` */
  uint8_t shard;     /* to which it was sent last */
  unsigned commands; /* more than one in a transaction, of which only the last reply counts */
  unsigned answered;
  bool is_orphan;     /* no request needs its reply, and the lane owns it */
  bool needs_primary; /* and a write waits for the replies to the earlier parts */
  bool is_redirected; /* a node has answered it with MOVED or CLUSTERDOWN */
  bool from_node;
  struct attempts attempts;
  dw_token token;            /* if attempts.maybe_done */
  uint64_t sent_ms, held_ms; /* when it was sent last, and since when it has lacked an owner; 0: it has not */
  struct buf command;        /* empty: the whole request, which is in the front's input */
  struct buf reply;
  size_t position; /* used while a request is split or its replies are merged */
  size_t memory;   /* as counted in the front */
};

struct lane {
  uint8_t shard;
  struct part *first, *last; /* those that have been sent and not answered */
  struct part *unparsed;     /* the first that is not completely in the client's queue */
  unsigned parsed;           /* of its commands */
  /* After a timeout, the front's requests before this index do not wait for the shard again. */
  size_t late_until;
  uint64_t late_since_ms;
};

/* The progress of a SCAN, or of another request that must cover every slot. */
struct coverage {
  struct slot_set rest; /* the slots that have not been covered */
  struct slot_set pass; /* SCAN: those of them that `shard` has served during each of its pages so far */
  uint64_t cursor;      /* SCAN: that shard's own; 0: the next page begins a pass */
  uint8_t shard;
};

struct front {
  struct client *lanes[MAX_SHARDS];
  uint64_t version; /* of the table, when the front last looked at it */
  size_t memory;    /* of its parts */
  bool subscribes;
  bool has_told_end;    /* the lanes know that the client's input has ended */
  bool holds;           /* `held` may not be empty */
  struct slot_set held; /* the slots whose parts must not be sent at once */
  uint64_t not_before_ms;
  unsigned pauses; /* since the last request was answered */
  struct {
    uint8_t shard;   /* whose lane watches keys, or NO_SHARD */
    int slot;        /* of the client's watched keys */
    bool has_failed; /* so the next EXEC must fail */
  } watch;
  struct coverage *coverage; /* of the first request, or NULL */
  struct resp_parser parser;
  struct buf reply; /* that the front is building */
};

static inline struct shard_table *table_of(const struct client *c) {
  return c->router->shards;
}

static inline bool part_failed(const struct part *p) {
  return !p->reply.len || p->reply.data[0] == '-';
}

/* Ends the client soon unless `rc` is DW_OK. */
static inline void front_check(struct client *c, int rc) {
  if (rc) c->wire.out_of_memory = true;
}

/* Each function takes the front. One that returns a pointer returns NULL if there is no memory, and ends the client. */

/* parts.c: creates parts, and sends each when its slot has an owner */
/* Adds a part for a request at *link, which is the end of its list. */
struct part *part_add(struct client *, size_t request, struct part **link, int slot);
void part_count_memory(struct client *, struct part *);
void parts_free(struct client *, struct part **list);
/* Sends the part now if it may. `request` has the bytes of its request. */
void part_start(struct client *, struct part *, struct slice request);
void part_hold(struct client *, struct part *);
/* Makes an error, without its "-", the part's reply. It becomes INDOUBT if an attempt may have taken effect. */
void part_fail(struct client *, struct part *, const char *error);
void parts_fail_overtaken(struct client *, const struct part *later);
void parts_review(struct client *); /* sends the held parts that may go now, and fails those that are late */
void front_pause(struct client *);  /* before the next attempt; it also asks the shards for their maps */
/* Parses the complete command with which the bytes begin, and returns its size, or 0 if there is no memory. The result
 * is valid until the client's next command is parsed. */
size_t front_parse(struct client *, struct slice bytes, struct cmd *);

/* lanes.c */
struct client *lane_open(struct client *, uint8_t shard); /* returns the existing one, if any */
void lane_close(struct client *, uint8_t shard);          /* it must have only orphans, unless the front is closing */
void lane_send(struct client *, uint8_t shard, struct part *, struct slice request);

/* merge.c. These append the reply to front.reply. */
/* Returns false, and appends nothing, if no part has failed. `changes`: the parts that succeeded had an effect. */
bool merge_failure(struct client *, const struct part *, bool changes);
void merge_replies(struct client *, struct part *, enum merge); /* not for MERGE_VALUES */

/* split.c */
void split_start(struct client *, struct request *, struct slice bytes); /* the request is at client.sent */
void split_merge_values(struct client *, struct request *);              /* of the first request; like merge_replies */

/* These continue the first request when all of its parts are done, or it has none. They return true if front.reply has
 * its reply, and otherwise add parts or wait. */
bool fan_out_to_shards(struct client *, struct request *); /* fan_out.c */
bool fan_out_to_slots(struct client *, struct request *);
bool scan_continue(struct client *, struct request *); /* scan.c */

/* fan_out.c, for scan.c */
bool fan_out_waits(struct client *);             /* true during a pause */
bool fan_out_is_late(struct client *);           /* if true, front.reply has the error */
struct coverage *fan_out_begin(struct client *); /* sets front.coverage, with all slots in `rest` */
/* Sends a command between two DW.SERVED, as three parts at *link. Returns the new end of the list. */
struct part **fan_out_send(struct client *, struct part **link, uint8_t shard, struct slice command);
/* Finds the slots that the shard has served from before the command until after it. There are none if that is unknown.
 */
void fan_out_served(const struct part *three, struct slot_set *);
bool fan_out_failure(struct client *, const struct part *,
                     bool changes); /* like merge_failure, but not for redirects */

/* transaction.c. These take the first request. */
/* Returns true if front.reply has the reply. Otherwise the request has a part, or is not for this file. */
bool transaction_start(struct client *, struct request *);
void transaction_follow_watch(struct client *, uint8_t shard, struct part *); /* before a part is sent to that shard */
void transaction_settle(struct client *); /* call after a request has changed the session */

static inline struct slice first_request_bytes(const struct client *c) {
  return (struct slice){c->wire.in.data + c->head_at, request_at(c, c->head)->size};
}

#endif
