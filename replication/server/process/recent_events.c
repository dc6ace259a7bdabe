/* See recent_events.h. */
#include "replication/server/process/recent_events.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "replication/util/json.h"
#include "replication/util/text.h"

#define EVENTS_VERSION 1

struct event {
  uint64_t first_ms, last_ms, times;
  dw_log_level level;
  char text[EVENT_TEXT_BYTES];
};

struct events {
  pthread_mutex_t mu;
  uint64_t count;                 /* mu; since the start */
  struct event ring[EVENTS_KEPT]; /* mu; event n, counted from 0, is at n % EVENTS_KEPT */
};

struct events *events_create(void) {
  struct events *all = calloc(1, sizeof *all);
  if (all) pthread_mutex_init(&all->mu, NULL);
  return all;
}

void events_free(struct events *all) {
  if (all) pthread_mutex_destroy(&all->mu);
  free(all);
}

static void take_text(char to[EVENT_TEXT_BYTES], const char *text) {
  static const char more[] = "...";
  size_t n = strnlen(text, EVENT_TEXT_BYTES);
  const bool cut = n == EVENT_TEXT_BYTES;
  if (cut) n -= sizeof more;
  while (cut && n && ((unsigned char)text[n] & 0xc0) == 0x80) n--; /* not within a character */
  memcpy(to, text, n);
  to[n] = '\0';
  if (cut) memcpy(to + n, more, sizeof more);
  text_printable(to);
}

void events_add(struct events *all, const struct log_line *line) {
  if (line->level == DW_LOG_DEBUG) return;
  const uint64_t ms = line->wall_ns / 1000000;
  struct event e = {.first_ms = ms, .last_ms = ms, .times = 1, .level = line->level};
  take_text(e.text, line->text);
  pthread_mutex_lock(&all->mu);
  struct event *last = all->count ? &all->ring[(all->count - 1) % EVENTS_KEPT] : NULL;
  if (last && last->level == e.level && strcmp(last->text, e.text) == 0) {
    last->last_ms = ms;
    last->times++;
  } else {
    all->ring[all->count++ % EVENTS_KEPT] = e;
  }
  pthread_mutex_unlock(&all->mu);
}

static bool add_event(cJSON *list, uint64_t number, const struct event *e) {
  const char *level = e->level == DW_LOG_INFO ? "info" : e->level == DW_LOG_WARN ? "warn" : "error";
  cJSON *o = json_append_object(list);
  return json_u64(o, "number", number) && json_u64(o, "first_ms", e->first_ms) && json_u64(o, "last_ms", e->last_ms) &&
         json_u64(o, "times", e->times) && cJSON_AddStringToObject(o, "level", level) &&
         cJSON_AddStringToObject(o, "text", e->text);
}

static bool add_events(cJSON *o, struct events *all) {
  cJSON *list = cJSON_AddArrayToObject(o, "events");
  bool done = list != NULL;
  if (!all) return done;
  pthread_mutex_lock(&all->mu);
  for (uint64_t n = all->count > EVENTS_KEPT ? all->count - EVENTS_KEPT : 0; done && n < all->count; n++)
    done = add_event(list, n + 1, &all->ring[n % EVENTS_KEPT]);
  pthread_mutex_unlock(&all->mu);
  return done;
}

char *events_json(struct events *all, const char *cluster_name) {
  cJSON *o = cJSON_CreateObject();
  return json_finish(o, json_u64(o, "version", EVENTS_VERSION) &&
                            json_text(o, "cluster_name", cluster_name ? cluster_name : "") && add_events(o, all));
}
