/* Lets the change feed read commits from the archive (struct feed_archive in engine/feed/feed.h). A reader holds the
 * catalog and one log object. */
#ifndef DW_ARCHIVE_LOG_FEED_READER_H
#define DW_ARCHIVE_LOG_FEED_READER_H

#include "engine/feed/feed.h"

const struct feed_archive *archive_for_feeds(void);

#endif
