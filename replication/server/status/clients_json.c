#include "replication/server/status/clients_json.h"

#include <stdio.h>

#include "replication/util/text.h"

char *client_json_join(char *status, const struct resp_metrics *m, size_t *n) {
  char more[256];
  snprintf(more, sizeof more,
           "{\"clients\":{\"connected\":%llu,\"memory_bytes\":%llu,\"memory_limit_bytes\":%llu,"
           "\"limit\":%llu,\"rejected\":%llu}}",
           (unsigned long long)m->connections, (unsigned long long)m->memory, (unsigned long long)m->memory_limit,
           (unsigned long long)m->max_clients, (unsigned long long)m->rejected_total);
  return text_json_join(status, more, n);
}
