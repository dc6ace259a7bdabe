/* The settings that a promotion goes by, as nodes tell them to each other, and how those of several nodes count
 * together. Pure. */
#ifndef DW_NODE_SETTINGS_H
#define DW_NODE_SETTINGS_H

#include <stdbool.h>
#include <stdint.h>

struct node_settings { /* compared as bytes */
  uint8_t mode;        /* dw_mode; 0: not told, and nothing else is */
  uint8_t acks;        /* followers that its writes wait for as a primary; in mode async not looked at */
  uint8_t peers;       /* how many other nodes it names */
};

/* Makes `all` so careful that its acks meet the promises of both: fewer acks need more promises, and mode async, where
 * nobody waits for any, takes nothing away from the other's. */
void node_settings_join(struct node_settings *all, const struct node_settings *one);
bool node_settings_eq(const struct node_settings *, const struct node_settings *);

#endif
