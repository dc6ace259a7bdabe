/* The value of --notify-keyspace-events: a set of Redis's letters. Pure. */
#ifndef DW_CONFIG_EVENT_CLASSES_H
#define DW_CONFIG_EVENT_CLASSES_H

#include <stdbool.h>
#include <stdint.h>

#define EVENT_LETTERS "g$lshzxetdnKEm" /* letter i is bit i; Redis prints them in this order */
#define EVENT_CLASSES_BYTES sizeof EVENT_LETTERS

enum event_class {
  EVENTS_GENERIC = 1 << 0,
  EVENTS_STRING = 1 << 1,
  EVENTS_LIST = 1 << 2,
  EVENTS_SET = 1 << 3,
  EVENTS_HASH = 1 << 4,
  EVENTS_ZSET = 1 << 5,
  EVENTS_EXPIRED = 1 << 6,
  EVENTS_EVICTED = 1 << 7,
  EVENTS_STREAM = 1 << 8,
  EVENTS_MODULE = 1 << 9,
  EVENTS_ALL = (1 << 10) - 1, /* the letter A */
  EVENTS_NEW_KEY = 1 << 10,
  EVENTS_BY_KEY = 1 << 11,  /* publish on __keyspace@DB__:KEY */
  EVENTS_BY_NAME = 1 << 12, /* publish on __keyevent@DB__:EVENT */
  EVENTS_KEY_MISS = 1 << 13
};

/* True if the set selects both a kind of channel and a class of events. */
static inline bool events_are_on(uint32_t classes) {
  return classes & (EVENTS_BY_KEY | EVENTS_BY_NAME) && classes & EVENTS_ALL;
}

bool event_classes_parse(const char *text, uint32_t *classes); /* false: the text has an unknown letter */
const char *event_classes_format(uint32_t classes, char text[EVENT_CLASSES_BYTES]); /* returns `text` */

#endif
