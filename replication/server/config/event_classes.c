/* See event_classes.h. */
#include "replication/server/config/event_classes.h"

#include <string.h>

static const char letters[] = EVENT_LETTERS;

bool event_classes_parse(const char *text, uint32_t *classes) {
  for (*classes = 0; *text; text++) {
    const char *letter = strchr(letters, *text);
    if (!letter && *text != 'A') return false;
    *classes |= letter ? 1u << (letter - letters) : EVENTS_ALL;
  }
  return true;
}

const char *event_classes_format(uint32_t classes, char text[EVENT_CLASSES_BYTES]) {
  char *at = text;
  if ((classes & EVENTS_ALL) == EVENTS_ALL) {
    *at++ = 'A';
    classes -= EVENTS_ALL;
  }
  for (unsigned i = 0; letters[i]; i++)
    if (classes >> i & 1) *at++ = letters[i];
  *at = 0;
  return text;
}
