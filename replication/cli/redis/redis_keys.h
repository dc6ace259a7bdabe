/* Reads the keys of a Redis server or a node with SCAN and DUMP, a page at a time. The functions have the errors of
 * resp_client_read, and DW_CORRUPT. */
#ifndef DW_CLI_REDIS_REDIS_KEYS_H
#define DW_CLI_REDIS_REDIS_KEYS_H

#include "engine/collections/collection.h"
#include "replication/server/resp/client/call.h"

struct diff_source;

/* Zero-initialize the struct for each scan. */
struct key_page {
  size_t count;
  bool is_last;
  struct resp_reader reply; /* private */
};

int redis_select(struct resp_client *, unsigned db);
/* Reads the next page of the selected database, which may be empty. A key may occur in several pages. */
int key_page_next(struct key_page *, struct resp_client *, const char *pattern);
struct slice key_page_at(const struct key_page *, size_t i);
/* Fills the page with the keys that the source's last digest has listed. */
int key_page_take(struct key_page *, const struct diff_source *);
void key_page_free(struct key_page *);

struct dumped_key {
  bool exists;
  uint64_t deadline_ms; /* 0: none */
  struct slice payload; /* of DUMP, with its footer; valid until the next reply is read */
};
/* Queues the requests for a key. Read their results in the same order, with the same `with_value`. */
int redis_request_key(struct resp_client *, struct slice key, bool with_value);
int redis_read_key(struct resp_client *, bool with_value, struct dumped_key *);

#endif
