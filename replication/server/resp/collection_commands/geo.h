/* The arguments and replies that the geo commands have in common. */
#ifndef DW_RESP_COLLECTION_COMMANDS_GEO_H
#define DW_RESP_COLLECTION_COMMANDS_GEO_H

#include "replication/server/resp/collection_commands/geohash.h"
#include "replication/server/resp/collection_commands/zset_walk.h"

/* These parse argument i, and a point also takes the next. If they return false, they have replied with an error. */
bool geo_parse_point(struct key_command *, const struct cmd *, size_t i, struct geo_point *);
bool geo_parse_unit(struct key_command *, const struct cmd *, size_t i, double *meters);

/* Returns DW_NOT_FOUND if the sorted set lacks the member. */
int geo_find_member(struct collection *, struct slice member, struct geo_point *);

int geo_reply_point(struct key_command *, struct geo_point);
int geo_reply_distance(struct key_command *, double distance);

#endif
