/* The state of a subscriber, which subscriptions.c, commits.c and gaps.c share. See subscriptions.h. */
#ifndef DW_ROUTER_SUBSCRIPTION_STATE_H
#define DW_ROUTER_SUBSCRIPTION_STATE_H

#include "replication/router/client.h"
#include "replication/router/pubsub/seen_messages.h"
#include "replication/server/resp/pubsub/channels.h"

/* What the listeners on one node have found out. It outlasts their connections. */
struct listener_history {
  uint64_t process; /* of the node, when it last answered RESUMES */
  bool complete;    /* that process has confirmed all subscriptions, so all that a later one publishes is due */
  bool checked;     /* the last listener owed a proof, so gaps_check_end has dealt with what that process published */
};

struct listener {
  struct wire wire;
  struct reply_scan scan;
  unsigned marks;         /* that have not been answered */
  uint64_t marked_ms;     /* since when there have been such marks */
  uint64_t not_before_ms; /* while it is closed */
  struct message_id id;   /* of its next message */
  uint64_t heard_ms;      /* when this listener or an earlier one on the node last got something */
  uint64_t down_ms;       /* since when the node has not answered probes; 0: it does */
  uint64_t lacks_events;  /* the node may lack the client's keyspace events up to this position */
  uint64_t epoch;       /* in which a probe last found this process as the primary; 0: none, or it has since followed */
  uint64_t owed_epoch;  /* the last one in which a probe has found the node to be a primary */
  unsigned early_marks; /* unanswered marks that were sent before the router knew that the node owes a proof */
  struct listener_history history;
  unsigned earlier; /* enum missed: what the node has published, and takes to be older than the client needs */
  bool open, heard, resumes, reports_gaps;
  bool trusts_eof; /* a reset by the node would not arrive as a normal end */
  bool ready;      /* its first mark has been answered */
  bool owes_proof; /* messages may be on their way, or may still originate on the node */
  bool late;       /* the node may not yet have a subscription that the client has seen confirmed */
  bool waits;      /* its next message waits for another listener */
};

/* A commit whose keyspace event or message the client has had. */
struct heard_commit {
  uint64_t epoch;    /* whose log has it; 0: there is no such commit */
  uint64_t position; /* 0 if the node's release does not tell it together with the term */
};

struct subscriptions {
  struct channels *channels;
  struct subscriber *confirmed;
  struct listener *listeners[ROUTER_NODES];
  int relayed;   /* the node whose messages go to the client, or NO_NODE */
  bool draining; /* that node has been sent a mark, so that another can take over */
  int asked;     /* the node that has been sent the first request, or NO_NODE */
  bool answered;
  bool answer_subscribes;
  struct buf answer; /* that node's replies, and the messages among them */
  bool awaits_redirects;
  uint64_t working_ms;   /* when the primary last had a listener */
  bool needs_standby;    /* a primary has failed, perhaps before it had sent the events of its last commits */
  uint64_t failed_epoch; /* the newest epoch that the router knew of at that failure */
  bool holds;            /* messages wait for the replies to the requests before `held_until` */
  size_t held_until;
  struct seen_messages seen;
  uint64_t events_end; /* the position of the last keyspace event that the client has had or must not get; 0: unknown */
  uint64_t standby_end;  /* that of the last standby event that it has had */
  int standby_node;      /* which has sent it */
  uint64_t marked_epoch; /* events_end is a position in the log of this epoch */
  struct heard_commit last_event, last_script;
  bool awaits_probe;         /* a message waits for news of the epoch of its node */
  uint64_t subscribed_ms;    /* when it last added a subscription */
  uint64_t next_position_ms; /* the earliest time to ask the primary for its position again */
  struct {
    uint64_t term, epoch; /* of the last primary that had a listener; 0: none */
    bool incomplete;      /* a node has been without one since */
    unsigned earlier;     /* enum missed: what nodes had published when they answered a new listener as followers */
  } listened;
  struct {
    bool exists;
    int node;
    uint64_t process; /* 0: unknown */
    uint32_t classes;
    uint64_t end; /* events_end, as far as that primary has advanced it */
  } source;       /* the last primary whose classes of events were enough for the client */
  int echoing;    /* the node whose listener must answer its marks before the next request is sent, or NO_NODE */
};

/* Returns NULL unless the listener is open. */
static inline struct listener *listener_at(const struct client *c, int node) {
  struct listener *l = node == NO_NODE ? NULL : c->subscriptions->listeners[node];
  return l && l->open ? l : NULL;
}

#endif
