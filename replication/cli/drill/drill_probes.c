/* See drill_probes.h. */
#include "replication/cli/drill/drill_probes.h"

#include <string.h>

#include "replication/cli/cluster/member.h"
#include "replication/cli/request.h"
#include "replication/server/resp/client/call.h"
#include "wal/base/service/clock.h"
#include "wal/base/status.h"
#include "wal/base/thread.h"

#define REPLY_BYTES 250u
#define READ_BATCH 256u

/* Queues SET or GET for a probe. The value is the drill's id. */
static int queue(struct resp_client *client, const struct drill_run *run, uint64_t number, bool set) {
  const char *id = run->id;
  char key[sizeof DRILL_KEYS + DRILL_ID_BYTES + DRILL_TAG_BYTES + 20];
  const int n = snprintf(key, sizeof key, DRILL_KEYS "%s%llu", id, run->key_tag, (unsigned long long)number);
  return cli_queue(client, set ? 4 : 2, (const void *[]){set ? "SET" : "GET", key, id, "NX"},
                   (size_t[]){3, (size_t)n, strlen(id), 2});
}

static int unexpected(const struct resp_reader *r) {
  return dw_fail(DW_INVALID, "%.*s", (int)r->text.len, r->text.len ? (const char *)r->text.data : "");
}

/* ---- writing ------------------------------------------------------------------------------------- */

struct writer {
  struct drill_probes *p;
  struct resp_client *client[DRILL_NODES];
  uint64_t number;
  bool answered;
  int rc; /* of the answer */
};

static int take_ack(void *arg, const struct resp_reader *r) {
  struct writer *w = arg;
  w->answered = true;
  w->rc = r->kind == '+' ? DW_OK : unexpected(r);
  return DW_OK;
}

/* Waits in short slices, so that a probe that is stuck on an isolated node does not count as recovery time. */
static int await_ack(struct writer *w, size_t node, uint64_t until_ms) {
  int rc = DW_OK;
  resp_client_patience(w->client[node], DRILL_PROBE_MS);
  while (!w->answered && (rc == DW_OK || rc == DW_TIMEOUT)) {
    if (w->p->avoid[node] || monotonic_ms() >= until_ms) return dw_fail(DW_TIMEOUT, "the write timed out");
    rc = resp_client_pump(w->client[node]);
  }
  return rc;
}

static bool write_probe(struct writer *w, size_t node) {
  struct drill_probes *p = w->p;
  struct resp_client **client = &w->client[node];
  if (p->avoid[node]) return false;
  int rc = *client
               ? DW_OK
               : resp_client_open(p->run->cluster.node[node].address, DRILL_CALL_MS, REPLY_BYTES, take_ack, w, client);
  struct drill_probe probe = {.number = ++w->number, .sent_ms = monotonic_ms(), .node = node};
  w->answered = false;
  if (rc == DW_OK) rc = queue(*client, p->run, probe.number, true);
  if (rc == DW_OK) rc = await_ack(w, node, probe.sent_ms + DRILL_CALL_MS);
  probe.acked_ms = monotonic_ms();
  pthread_mutex_lock(&p->mu);
  const bool acked = w->answered && w->rc == DW_OK && buf_append(&p->acked, &probe, sizeof probe) == DW_OK;
  if (!acked && node == 0) dw_error_copy(p->error, sizeof p->error);
  pthread_mutex_unlock(&p->mu);
  if (rc) {
    resp_client_close(*client);
    *client = NULL;
  }
  return acked;
}

static void *write_probes(void *arg) {
  struct writer w = {.p = arg};
  const size_t count = w.p->run->cluster.count;
  for (size_t node = 0; !w.p->stop; sleep_ms(DRILL_PROBE_MS))
    for (size_t tried = 0; tried < count && !w.p->stop && !write_probe(&w, node); tried++) node = (node + 1) % count;
  for (size_t i = 0; i < count; i++) resp_client_close(w.client[i]);
  return NULL;
}

int drill_probes_start(struct drill_probes *p, const struct drill_run *run) {
  *p = (struct drill_probes){.run = run, .mu = PTHREAD_MUTEX_INITIALIZER};
  return thread_start(&p->thread, write_probes, p, "dw-probes");
}

struct drill_probe *drill_probes_all(const struct drill_probes *p, size_t *count) {
  *count = p->acked.len / sizeof(struct drill_probe);
  return (struct drill_probe *)(void *)p->acked.data;
}

struct drill_probe drill_probes_latest(struct drill_probes *p) {
  size_t count;
  pthread_mutex_lock(&p->mu);
  const struct drill_probe *all = drill_probes_all(p, &count);
  const struct drill_probe latest = count ? all[count - 1] : (struct drill_probe){0};
  pthread_mutex_unlock(&p->mu);
  return latest;
}

void drill_probes_stop(struct drill_probes *p) {
  p->stop = true;
  pthread_join(p->thread, NULL);
}

void drill_probes_free(struct drill_probes *p) {
  buf_free(&p->acked);
  pthread_mutex_destroy(&p->mu);
}

/* ---- reading back -------------------------------------------------------------------------------- */

struct reader {
  const char *id;
  struct drill_probe *probe;
  size_t asked, answered;
};

static int take_value(void *arg, const struct resp_reader *r) {
  struct reader *k = arg;
  if (k->answered == k->asked || (r->kind != '$' && r->kind != '_')) return unexpected(r);
  k->probe[k->answered++].found =
      r->kind == '$' && r->text.len == strlen(k->id) && memcmp(r->text.data, k->id, r->text.len) == 0;
  return DW_OK;
}

int drill_probes_read_back(struct drill_probes *p, const struct drill_node *node) {
  size_t count;
  struct reader k = {.id = p->run->id, .probe = drill_probes_all(p, &count)};
  struct resp_client *client = NULL;
  int rc = resp_client_open(node->address, DRILL_CALL_MS, REPLY_BYTES, take_value, &k, &client);
  while (rc == DW_OK && k.answered < count) {
    const bool more = k.asked < count && k.asked - k.answered < READ_BATCH;
    rc = more ? queue(client, p->run, k.probe[k.asked++].number, false) : resp_client_pump(client);
  }
  resp_client_close(client);
  return rc;
}
