/* Objects that exist but cannot be read while the rest of the archive works: objects in a cold storage class, and
 * objects to which access is denied. They count as unavailable, but they may be intact, so retention must not treat
 * them as gone.
 *
 * A listing shows the same storage class whether or not a temporary readable copy exists. Only a read tells.
 * The functions use the bucket handle, and so belong to the thread that owns it. */
#ifndef DW_ARCHIVE_LOG_UNREADABLE_H
#define DW_ARCHIVE_LOG_UNREADABLE_H

#include "replication/archive/bucket/bucket.h"

#define UNREADABLE_PROBE_ALL SIZE_MAX

/* Call it right after a read has returned `rc`. Returns true if the error concerns only that object, and then replaces
 * this thread's error message by the reason and the remedy: at most 150 bytes, without the object's name. */
bool unreadable_explain(const struct bucket *, int rc);

/* Reads one byte. DW_OK: the object is readable or no longer exists. DW_CORRUPT: it is unreadable, with the message of
 * unreadable_explain. Other errors of the bucket. */
int unreadable_probe(struct bucket *, const char *name);

#endif
