/* See remote_list.h. */
#include "replication/two_phase/remote_list.h"

#include <stdio.h>
#include <string.h>

#include "replication/client/node_info.h"
#include "replication/util/address.h"

void remote_list_from_info(dw_bytes info, char list[DW_LINK_REMOTES_BYTES]) {
  char address[ADDRESS_BYTES];
  list[0] = 0;
  if (node_info_text(info, "dw_primary", address, sizeof address)) remote_list_add(list, address);
  for (unsigned i = 0; node_info_next_follower(info, &i, address);) remote_list_add(list, address);
}

bool remote_list_has(const char *list, const char *address) {
  char one[ADDRESS_BYTES];
  while (address_next(&list, one))
    if (strcmp(one, address) == 0) return true;
  return false;
}

void remote_list_add(char list[DW_LINK_REMOTES_BYTES], const char *more) {
  for (char one[ADDRESS_BYTES]; address_next(&more, one);) {
    const size_t n = strlen(list);
    if (remote_list_has(list, one)) continue;
    const int added = snprintf(list + n, DW_LINK_REMOTES_BYTES - n, "%s%s", n ? "," : "", one);
    if (n + (size_t)added >= DW_LINK_REMOTES_BYTES || address_check_peers(list)) list[n] = 0;
  }
}
