/* See earlier_output.h. */
#include "replication/cli/feed/earlier_output.h"

#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "replication/cli/feed/cut_line.h"
#include "replication/cli/feed/feed_client.h"
#include "wal/base/minmax.h"

#define TAIL_BYTES (1u << 20)

#define BEGINS(line, action) (strncmp(line, "{\"action\":\"" action "\"", sizeof "{\"action\":\"" action) == 0)

/* Only these lines are searched, because they hold no user data. */
static bool position_of_line(const char *line, dw_position *out) {
  static const char member[] = "\"position\":\"";
  if (!BEGINS(line, "commit") && !BEGINS(line, "progress") && !BEGINS(line, "snapshot-end")) return false;
  const char *text = strstr(line, member);
  if (!text) return false;
  text += sizeof member - 1;
  return dw_position_parse(text, strcspn(text, "\""), out) == DW_OK;
}

dw_position earlier_output_search(char *text, size_t n) {
  dw_position last;
  text[n] = '\0';
  for (size_t at = n; at-- > 0;) {
    if (text[at] == '\n') text[at] = '\0';
    if ((!at || text[at - 1] == '\n') && position_of_line(text + at, &last)) return last;
  }
  return (dw_position){0};
}

dw_position earlier_output_position(int fd) {
  static char tail[TAIL_BYTES + 1];
  const dw_position none = {0};
  struct stat st;
  if (fstat(fd, &st) || !S_ISREG(st.st_mode)) return none;
  const int reader = output_open_reader(fd);
  if (reader < 0) return none;
  const size_t n = (size_t)least((uint64_t)st.st_size, TAIL_BYTES);
  const bool whole = pread(reader, tail, n, st.st_size - (off_t)n) == (ssize_t)n;
  close(reader);
  return whole ? earlier_output_search(tail, n) : none;
}

static int open_feed(const char *address, const dw_position *from, unsigned patience_ms, struct feed_client **client) {
  const int rc = feed_client_open(address, NULL, client);
  if (rc) return rc;
  feed_client_set_patience(*client, patience_ms);
  return feed_client_open_feed(*client, &(dw_feed_options){.from = from}, patience_ms);
}

int earlier_output_check(const char *address, const dw_position *last, unsigned patience_ms, dw_lsn *kept) {
  struct feed_client *client = NULL;
  const dw_change *change;
  dw_position now;
  dw_dropped dropped;
  int rc = open_feed(address, NULL, patience_ms, &client);
  if (rc == DW_OK) rc = feed_client_position(client, &now);
  feed_client_close(client);
  if (rc) return rc;

  /* A feed would wait on a node that lacks the position's epoch, but a replaced primary never gets it. */
  *kept = now.epoch < last->epoch ? 0 : UINT64_MAX;
  client = NULL;
  rc = open_feed(address, last, patience_ms, &client);
  if (rc == DW_OK) rc = feed_client_next(client, 0, &change);
  if (rc == DW_DIVERGED) *kept = feed_client_dropped(client, &dropped) == DW_OK ? dropped.first - 1 : 0;
  if (rc == DW_INVALID) *kept = UINT64_MAX; /* the file also has another cluster's feed */
  feed_client_close(client);
  return rc == DW_IO ? rc : DW_OK;
}
