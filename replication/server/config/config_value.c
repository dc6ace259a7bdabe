/* Finds options by name, and reads, writes, compares and formats their values in a struct config. Does no I/O. */
#include <string.h>

#include "replication/server/config/config.h"
#include "replication/server/config/event_classes.h"

size_t option_find_in(struct option_list list, const char *name, size_t n) {
  for (size_t i = 0; i < list.count; i++) {
    const struct option *o = &list.at[i];
    if ((strlen(o->name) == n && memcmp(o->name, name, n) == 0) ||
        (o->alias && strlen(o->alias) == n && memcmp(o->alias, name, n) == 0))
      return i;
  }
  return list.count;
}

size_t option_find(const char *name, size_t n) {
  return option_find_in(NODE_OPTIONS, name, n);
}

bool option_is_setting(const struct option *o) {
  return !(o->type == OPTION_FLAG && !o->max) && strcmp(o->name, "config") != 0;
}

uint64_t option_number(const void *values, const struct option *o) {
  const char *field = (const char *)values + o->offset;
  if (o->type == OPTION_FLAG) return *(const bool *)field;
  uint64_t v = 0;
  uint32_t v32;
  memcpy(o->width == 8 ? (void *)&v : &v32, field, o->width == 8 ? 8 : 4);
  return o->width == 8 ? v : v32;
}

void option_store(void *values, const struct option *o, uint64_t v) {
  void *field = (char *)values + o->offset;
  const uint32_t v32 = (uint32_t)v;
  if (o->type == OPTION_FLAG)
    *(bool *)field = v != 0;
  else
    memcpy(field, o->width == 8 ? (const void *)&v : &v32, o->width == 8 ? 8 : 4);
}

static const char *string_of(const struct config *c, const struct option *o) {
  const char *s;
  memcpy((void *)&s, (const char *)c + o->offset, sizeof s);
  return s;
}

bool option_same(const struct config *a, const struct config *b, const struct option *o) {
  if (o->type > OPTION_ADDRESS) return option_number(a, o) == option_number(b, o);
  const char *x = string_of(a, o), *y = string_of(b, o);
  return x && y ? strcmp(x, y) == 0 : x == y;
}

/* Masks credentials. No option accepts a password in a URL, but a user may have supplied one anyway. */
static const char *without_password(const char *s, char room[OPTION_TEXT_BYTES]) {
  const char *host = s ? strstr(s, "://") : NULL, *at = host && host[3] != '/' ? strrchr(host, '@') : NULL;
  if (!at) return s;
  snprintf(room, OPTION_TEXT_BYTES, "%.*s://***%s", (int)(host - s < 16 ? host - s : 16), s, at);
  return room;
}

const char *option_text(const struct config *c, const struct option *o, char room[OPTION_TEXT_BYTES]) {
  if (o->type <= OPTION_ADDRESS) return without_password(string_of(c, o), room);
  const uint64_t v = option_number(c, o);
  if (o->type == OPTION_FLAG) return v ? "yes" : "no";
  if (o->type == OPTION_EVENTS) return event_classes_format((uint32_t)v, room);
  if (o->type == OPTION_WORD) {
    const struct option_word *w = o->words;
    while (w->word && w->value != v) w++;
    return w->word;
  }
  if (o->type != OPTION_NUMBER)
    option_show(o, v, room, OPTION_TEXT_BYTES);
  else if (o->min < 0)
    snprintf(room, OPTION_TEXT_BYTES, "%d", (int)(uint32_t)v);
  else if (v < (uint64_t)o->min)
    return NULL;
  else
    snprintf(room, OPTION_TEXT_BYTES, "%llu", (unsigned long long)v);
  return room;
}
