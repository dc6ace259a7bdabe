/* One node of a cluster that fails over automatically. Start etcd, and run each node in its own terminal:
 *
 *   etcd --data-dir etcd &
 *   ./failover n1 1 127.0.0.1:7401 127.0.0.1:7402,127.0.0.1:7403 http://127.0.0.1:8081
 *   ./failover n2 2 127.0.0.1:7402 127.0.0.1:7401,127.0.0.1:7403 http://127.0.0.1:8082
 *   ./failover n3 3 127.0.0.1:7403 127.0.0.1:7401,127.0.0.1:7402 http://127.0.0.1:8083
 *
 * Kill the first node, and another one prints "this node takes writes".
 */
#include <dabbawal_failover.h>
#include <stdio.h>
#include <stdlib.h>

static void on_primary(void *arg, const dw_primary *primary) {
  (void)arg;
  if (primary->is_self)
    puts("this node takes writes");
  else
    printf("send writes to '%s'\n", primary->app_address); /* empty while it is unknown */
}

int main(int argc, char **argv) { /* usage: failover DIR ID LISTEN PEERS APP_ADDRESS */
  if (argc != 6) return 2;
  dw_options options;
  dw_options_init(&options);
  options.node_id = strtoull(argv[2], NULL, 10);
  options.role = options.node_id == 1 ? DW_PRIMARY : DW_FOLLOWER; /* node 1 creates the cluster */
  options.listen = argv[3];
  options.peers = argv[4];
  options.mode = DW_SYNC;
  options.auto_rejoin = 1;

  dw_coordinator etcd;
  dw_coordinator_init(&etcd, sizeof etcd);
  etcd.url = "etcd://127.0.0.1:2379";
  etcd.cluster_name = "wallet";
  etcd.app_address = argv[5]; /* where this program serves its own clients */
  etcd.on_primary = on_primary;

  dw_engine *db;
  if (dw_open_coordinated(argv[1], &options, sizeof options, &etcd, sizeof etcd, &db))
    return fprintf(stderr, "%s\n", dw_last_error()), 1;
  getchar(); /* a real program would serve requests here */
  return dw_close(db);
}
