/* Describes differences between members in the settings that promotions depend on. No I/O. */
#ifndef DW_MEMBERSHIP_SETTINGS_MISMATCH_H
#define DW_MEMBERSHIP_SETTINGS_MISMATCH_H

#include "engine/membership/member_record.h"
#include "replication/protocol/message.h"

#define SETTINGS_TEXT_BYTES 400u

/* Writes text such as "--acks is 1 on node db3, 2 on node db4; --mode is ...", or "" if all reported settings agree.
 * Followers without peers are skipped, because they are never promoted. If `record` is not NULL, only the modes of its
 * voters are compared, because it overrides the other settings. */
void settings_differ(const struct msg_members *, const struct member_record *record, char out[SETTINGS_TEXT_BYTES]);

#endif
