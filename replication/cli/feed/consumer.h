/* The lines about named consumers in `dabbawal status` and `dabbawal consumer list`. */
#ifndef DW_CLI_FEED_CONSUMER_H
#define DW_CLI_FEED_CONSUMER_H

#include <cjson/cJSON.h>
#include <stdio.h>

void consumer_lines_print(FILE *, const cJSON *status, const char *indent); /* one line for each consumer */

#endif
