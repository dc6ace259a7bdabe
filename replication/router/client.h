/* A client of the router.
 *
 * Each client has its own link (connection) to every node that it uses, so logins are never shared, and a node that
 * hangs delays only its own requests. All requests that a client has in flight are on one link. Replies therefore
 * arrive in order, and a read never overtakes a write. A request stays in the input buffer until it is answered, so
 * that it can be sent again.
 *
 *   client.c           accepts clients, parses requests, limits memory
 *   request.c          classifies a command, and tracks the session state that its reply changes
 *   forward_send.c     chooses a node, and sends and repeats requests
 *   forward_receive.c  relays replies, and notices failures
 *   forward_links.c    gives up links
 *   shards/            divides the requests among the shards, if there are any */
#ifndef DW_ROUTER_CLIENT_H
#define DW_ROUTER_CLIENT_H

#include "replication/router/oversized.h"
#include "replication/router/read_policy.h"
#include "replication/router/repeats/blocking.h"
#include "replication/router/repeats/ordering.h"
#include "replication/router/repeats/write_groups.h"
#include "replication/router/router.h"
#include "replication/router/pubsub/subscriptions.h"
#include "replication/router/shards/front.h"
#include "replication/server/resp/command.h"
#include "replication/server/resp/protocol/codec.h"

#define IDLE_LINK_PAUSE_MS 1000u /* between attempts, and before the first, which a short connection then saves */
#define CLIENT_REQUESTS 1024u    /* parsed requests without a reply; a power of two */

enum route {
  TO_PRIMARY,
  TO_READER,   /* a follower that meets the read level, or the primary */
  TO_ANY,      /* the primary, or a follower while there is none */
  TO_ROUTER,   /* the router answers */
  TO_LISTENER, /* the primary, on the connection that has the subscriptions */
  TO_PINNED    /* from here on the connection belongs to the current primary, and nothing is retried */
};

/* What the reply to a request means for the session. Each of the first ones has a slot in client.setup. */
enum effect {
  SETS_LOGIN,
  SETS_PROTOCOL,
  SETS_DATABASE,
  SETS_NAME,
  SETS_LIBRARY,
  SETS_LIBRARY_VERSION,
  SETS_MODE,
  SETS_BULK,
  SETS_TRACKING,
  SETUP_SLOTS,
  NO_EFFECT = SETUP_SLOTS,
  RESETS,
  SETS_READ_LEVEL,
  CLEARS_READ_LEVEL,
  LOADS_POLICIES, /* the router inserted the request, and the client does not see its reply */
  SETS_REPLIES,
  TELLS_ID,
  QUITS,
  MALFORMED,
  WAITS_FOR_FOLLOWERS,
  WATCHES,
  UNWATCHES,
  OPENS_MULTI,
  QUEUES,
  EXECUTES,
  DISCARDS
};

static inline bool listeners_need(enum effect slot) {
  return slot == SETS_LOGIN || slot == SETS_PROTOCOL || slot == SETS_NAME;
}

enum replies { REPLIES_ON, REPLIES_OFF, REPLIES_SKIP }; /* CLIENT REPLY */

struct request {
  size_t size; /* in the client's input */
  enum route route;
  enum effect effect;
  struct read_level level;
  uint64_t ticket; /* of a read; see read_point_ticket */
  struct attempts attempts;
  bool reads, blocks, weakened;
  bool wrap; /* the router adds DW.ONCE and `token` */
  /* Another lane may have run it, and only the setup of a link prepares a node for repeats. */
  bool needs_new_link;
  bool token_made;
  bool known;     /* QUEUES: the router knows a command of that name */
  bool oversized; /* it stands for a command that was too large; see oversized.h */
  bool valid;     /* SETS_READ_LEVEL: the arguments are valid */
  bool conflict;  /* EXECUTES: DISCARD was sent in its place, because the watched keys were lost */
  bool prepares;  /* EXECUTES: the command is DW.PREPARE */
  bool refused;   /* TO_ROUTER: it belongs to a transaction whose MULTI was refused */
  bool harmless;  /* refused: a node that has refused the MULTI refuses it too, so that node may answer */
  bool names;     /* QUEUES: it is a valid CLIENT SETNAME */
  int selects;    /* QUEUES: the database that a queued SELECT names, or -1 */
  bool muted;     /* the client does not get the reply */
  bool publishes;
  bool echoes;          /* it publishes a message that this client is subscribed to */
  uint32_t messages;    /* EXECUTES: how many the transaction publishes; 0 if it has a script */
  uint64_t sequence;    /* of its first message; see resp/pubsub/message_id.h */
  uint32_t receivers;   /* of a PUBLISH that a replaced primary has answered */
  enum replies replies; /* the mode after this request */
  bool flushes_scripts, loads_script;
  bool sets_events; /* it is a CONFIG SET of notify-keyspace-events to `event_classes` */
  uint32_t event_classes;
  bool scans; /* it is a SCAN with `cursor` */
  uint64_t cursor;
  uint32_t text_at, text_n; /* where the request has a script, or the client name of HELLO; text_n is 0 if none */
  struct key_summary keys_read;
  size_t after; /* it is not sent until `head` has reached this index */
  struct group_member group;
  dw_token token;
  unsigned prefix;        /* the number of replies to the router's own commands that come before this request's reply */
  struct shard_plan plan; /* with shards */
  struct part *parts;     /* in a front */
};

struct link {
  struct wire wire;
  struct reply_scan scan;
  uint64_t epoch;
  unsigned setup, replayed; /* replies still to come, for the session's setup and then for scripts and a transaction */
  unsigned scripts;         /* how many of the `replayed` replies are for scripts */
  struct read_level level;
  uint64_t scripts_version; /* for which scripts were loaded last; see scripts_version() */
  bool has_level;
  bool repeating;   /* the last command of the setup is DW.REPEATING */
  bool fresh;       /* no request has been sent yet */
  bool reopening;   /* the last of the `replayed` replies is for MULTI, and the queued commands wait for it */
  bool has_multi;   /* the node has accepted a MULTI on this link */
  bool refuses;     /* the node has refused a MULTI, and refuses the rest of that transaction */
  bool interrupted; /* the router has shut down its sending side; see repeats/blocking.h */
  bool revoked; /* the last reply was NOAUTH despite a login; if the node now closes the link, the client ends too */
  size_t seen;  /* bytes of wire.in at the last look */
};

struct client {
  struct router *router;
  struct front *front;  /* NULL unless it is a front; see shards/front.h */
  struct lane *lane;    /* NULL unless it is a lane */
  struct client *outer; /* the client that has the connection: a lane's front, and otherwise this one */
  bool is_redirected;   /* a shard has refused its request before it became a front */
  LIST_ENTRY(client) all;
  LIST_ENTRY(client) readers;
  bool awaits_point; /* it is in that list */
  struct client *next_dirty;
  bool is_accepted; /* it has had a connection of its own */
  bool dirty, closing, pinned;
  bool leaves;        /* the router closes the connection once all requests are answered */
  uint64_t gap_epoch; /* of the primary when the client connected; the node checks prepares against it */
  uint64_t id;        /* its CLIENT ID on every node */
  uint64_t publisher; /* see struct publishers; 0: none */
  struct subscriptions *subscriptions; /* NULL until it needs listeners */
  uint64_t resume_ms;                  /* the earliest time for the next attempt to resume tracking */
  uint64_t tracked_ms;                 /* when it last had no tracking, or tracking that worked */
  struct wire wire;
  char peer[ADDRESS_SOCKET_BYTES];
  size_t memory;
  uint64_t closing_ms;
  uint64_t held_since_ms; /* since when unread replies hold the client back; 0: they do not */
  size_t unsent;          /* bytes of replies at the last look */

  /* Requests [head, sent) are in flight, and [sent, tail) wait. The offsets are their positions in wire.in. */
  struct request *queue;
  size_t capacity, head, sent, tail;
  size_t head_at, sent_at, tail_at;
  struct resp_parser parser;
  const char *parse_error;
  struct oversized oversized;
  struct buf words; /* argv and argl of the command that is being classified */

  /* The session after the last parsed request */
  struct {
    bool barrier; /* nothing more is parsed until the queue is empty */
    bool multi, multi_writes, multi_refused, watching;
    bool multi_scripts;
    uint32_t multi_messages;
    enum replies replies;
    struct key_summary multi_keys;
    size_t reads_end; /* the index after that of the last read */
  } parsed;
  /* The session after the last answered request */
  struct buf setup[SETUP_SLOTS];
  struct buf multi;     /* the queued commands of the open transaction */
  unsigned multi_count; /* their number, plus one for MULTI */
  int multi_selects;
  size_t multi_name_at, multi_name_n; /* where `multi` has its last CLIENT SETNAME; the length is 0 if none */
  bool multi_aborted;                 /* a queued command has failed, and the transaction has certainly not run */
  bool resp3, watching, watch_lost, uses_scripts;
  bool lacks_login; /* a node has refused to load scripts for that reason, and no request has succeeded since */
  bool has_level;   /* the client has chosen `level` with DW.READ */
  struct read_level level;
  struct named_scripts named_scripts;
  struct read_policies policies;
  uint64_t policies_version;  /* of the router, when they were requested */
  uint64_t policies_until_ms; /* when they must be loaded again even if they have not changed */
  uint64_t last_lsn, last_epoch;
  uint64_t min_ticket; /* replaces the older tickets of reads that still wait */
  struct blocking blocking;
  bool groups_declined; /* a node has declined a group of its writes, so it gets no more of them */

  struct link *links[ROUTER_NODES];
  uint64_t linked;            /* a bit for each entry of `links` that is not NULL */
  uint64_t idle_link_ms;      /* the earliest time for the next forward_open_idle_link */
  uint64_t idle_refused_term; /* the primary_term in which the node refused the setup of such a link */
  int node;                   /* the node of the requests in flight, or NO_NODE */
  bool on_primary;
  bool committed;         /* the node has announced an LSN for the next reply */
  bool had_no_effect;     /* that LSN was 0: no attempt of the write has changed anything */
  uint64_t began_us;      /* when that node was chosen */
  bool sampled;           /* its first reply has been timed */
  uint64_t heard_ms;      /* when it last sent something */
  uint64_t waiting_ms;    /* since when the first request has been waiting; 0: it has not started to */
  uint64_t not_before_ms; /* the end of the pause between attempts */
  uint64_t avoid;         /* followers that have failed the first request */
  uint64_t refused_by;    /* followers that have refused this client in the last second */
  unsigned failures;      /* of the first request */
  char problem[200];      /* the last reason for a retry */
};

static inline struct request *request_at(const struct client *c, size_t i) {
  return &c->queue[i & (c->capacity - 1)];
}

/* A client with CLIENT TRACKING keeps its link to the primary, and reads only there. */
static inline bool client_tracks(const struct client *c) {
  return c->setup[SETS_TRACKING].len;
}

/* True if the client has closed the connection or its sending side. The commands that it has sent still run. */
static inline bool client_input_ended(const struct client *c) {
  return c->outer->wire.error[0];
}

static inline bool client_must_become_front(const struct client *c) {
  return c->router->is_sharded && !c->front && !c->lane;
}

/* client.c */
struct client *client_create(struct router *, uint64_t id); /* without a connection; NULL: out of memory */
size_t client_memory(const struct client *);
/* Describes the command that the parser has found at offset `at` of the input. Valid until the next call. */
int client_command(struct client *, const struct resp_parser *, size_t at, struct cmd *);
int client_words(struct client *, const struct resp_parser *, const uint8_t *command,
                 struct cmd *); /* from any bytes */
/* After a refused MULTI, the requests behind it must be classified again, because they are not queued. Returns false
 * if that is too late. `replies` is the mode after the MULTI. */
bool client_parse_again(struct client *, enum replies replies);
void client_wake(void *client);
/* Closes after sending the replies so far. The error may be NULL, and is sent only if a request awaits a reply. */
void client_end(struct client *, const char *error);

/* request.c */
void request_classify(struct client *, const struct cmd *, struct request *);
void request_answer_locally(struct client *);
/* Gives a lane the settings of its front. If they differ, the lane must have no request that a client awaits. */
void request_copy_session(struct client *lane, const struct client *front);
/* Sends the reply to the first request and removes that request. `from_node` is false for the router's own errors. */
void request_finish(struct client *, const void *reply, size_t n, bool from_node);

/* reads.c */
enum point_verdict reads_decide(struct client *, const struct request *); /* after POINT_WAIT, the client is woken */
uint64_t reads_session_lsn(struct client *, const struct request *);      /* call once for each attempt */
void reads_stop_waiting(struct client *);

/* forward_links.c, forward_receive.c and forward_send.c */
void forward_forget_cluster(struct client *);
void forward_receive(struct client *);
void forward_send(struct client *);
/* Connects the client to the primary without a request, so that CLIENT LIST and CLIENT KILL find it there. Its requests
 * to followers do not wait for that. Returns false if no such link is due. */
bool forward_open_idle_link(struct client *);
void forward_close_links(struct client *, int except);

#endif
