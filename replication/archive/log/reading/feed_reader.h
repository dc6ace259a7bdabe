/* Lets the change feed read commits from the archive (struct log_archive in engine/log_readers/log_readers.h). A reader
 * holds the catalog and one log object. */
#ifndef DW_ARCHIVE_LOG_FEED_READER_H
#define DW_ARCHIVE_LOG_FEED_READER_H

#include "engine/log_readers/log_readers.h"

const struct log_archive *archive_for_feeds(void);

#endif
