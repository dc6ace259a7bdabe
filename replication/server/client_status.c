#include "replication/server/client_status.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

char *client_json_join(char *status, const struct resp_metrics *m, size_t *n) {
  char more[256];
  int len =
      snprintf(more, sizeof more,
               ",\"clients\":{\"connected\":%llu,\"memory_bytes\":%llu,\"memory_limit_bytes\":%llu,"
               "\"limit\":%llu,\"rejected\":%llu}}",
               (unsigned long long)m->connections, (unsigned long long)m->memory, (unsigned long long)m->memory_limit,
               (unsigned long long)m->max_clients, (unsigned long long)m->rejected_total);
  size_t was = strlen(status) - 1; /* the object's last brace moves behind */
  char *all = realloc(status, was + (size_t)len + 1);
  if (!all) {
    free(status);
    return NULL;
  }
  memcpy(all + was, more, (size_t)len + 1);
  if (n) *n = was + (size_t)len;
  return all;
}
