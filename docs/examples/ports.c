/* Opens a daemon's ports inside a program. Link it with libdabbawal-server.
 */
#include <dabbawal_server.h>
#include <stdio.h>

int main(int argc, char **argv) { /* usage: ports --data DIR --listen 7400 --resp 6400 --http 8400 */
  dw_engine *db;
  dw_value metrics;
  if (argc < 2 || dw_server_open((const char *const *)argv + 1, NULL, 0, &db))
    return fprintf(stderr, "%s\n", dw_last_error()), 1;
  dw_put(db, NULL, "city", 4, "Mumbai", 6, NULL); /* Redis clients find it in database 0 */
  dw_server_set(db, "ack-timeout", "2s");         /* as CONFIG SET does */
  getchar();
  if (dw_metrics(db, &metrics) == DW_OK) {
    fputs(metrics.data, stdout);
    dw_value_release(&metrics);
  }
  return dw_close(db); /* a primary with a coordinator first hands over to a follower */
}
