// The Jedis side of cluster_test.py, which describes the arguments and the output.
//
// Jedis follows MOVED only for single commands. Its pipelines and transactions, and SSUBSCRIBE, pass the error to the application,
// as they do with Redis Cluster. These jobs then send the commands again, and check that the first attempt had no effect.

import java.io.FileInputStream;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;
import redis.clients.jedis.CommandObject;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.Jedis;
import redis.clients.jedis.JedisCluster;
import redis.clients.jedis.JedisPubSub;
import redis.clients.jedis.JedisShardedPubSub;
import redis.clients.jedis.Response;
import redis.clients.jedis.exceptions.JedisMovedDataException;
import redis.clients.jedis.util.JedisClusterCRC16;

public class JedisJobs {
    static final int FIXED_KEYS = 40, PAUSE_MS = 100;
    static final int TIMEOUT_MS = 60000; // for a busy machine
    static final Duration RETRY_TIME = Duration.ofSeconds(10); // the default, which would grow with the timeout; Jedis may sleep this long

    /** Gets a new key and the round's number. A round that returns false counts neither way. */
    interface Job {
        boolean run(String key, int round) throws Exception;
    }

    static String name;
    static JedisCluster client;

    public static void main(String[] arguments) throws Exception {
        name = arguments[1];
        var seeds = new HashSet<HostAndPort>();
        for (String port : arguments[0].split(",")) {
            seeds.add(new HostAndPort("127.0.0.1", Integer.parseInt(port)));
        }
        var options = DefaultJedisClientConfig.builder().timeoutMillis(TIMEOUT_MS);
        if (arguments.length > 2) {
            options.ssl(true).sslSocketFactory(trusting(arguments[2]).getSocketFactory()).user("root").password(arguments[3]);
        }
        client = new JedisCluster(seeds, options.build(), JedisCluster.DEFAULT_MAX_ATTEMPTS, RETRY_TIME);
        repeat("commands", JedisJobs::commands);
        // If another thread updates the map, the library can send one key's commands to two nodes, out of order.
        var unshared = new JedisCluster(seeds, options.build(), JedisCluster.DEFAULT_MAX_ATTEMPTS, RETRY_TIME);
        repeat("pipeline", (key, round) -> pipeline(unshared, key));
        repeat("transaction", JedisJobs::transaction);
        repeat("script", (key, round) -> expect(client.eval("redis.call('INCR', KEYS[1]) return redis.call('GETDEL', KEYS[1])", 1, key), "1"));
        repeat("pop", JedisJobs::pop);
        repeat("scan", JedisJobs::scan);
        repeat("publish", (key, round) -> client.publish(name + ":news", "hello") >= 0);
        repeat("spublish", (key, round) -> client.spublish(name + ":local", "hello") >= 0);
        repeat("subscribe", JedisJobs::subscribe);
        repeat("ssubscribe", JedisJobs::ssubscribe);
        try {
            options.getClass().getMethod("readOnlyForRedisClusterReplicas").invoke(options);
        } catch (NoSuchMethodException error) {
            return; // Jedis reads at replicas since version 5.2
        }
        var replicas = new JedisCluster(seeds, options.build(), JedisCluster.DEFAULT_MAX_ATTEMPTS, RETRY_TIME) {
            Object getAtReplica(String key) throws ReflectiveOperationException {
                return JedisCluster.class.getMethod("executeCommandToReplica", CommandObject.class).invoke(this, commandObjects.get(key));
            }
        };
        repeat("replica", (key, round) -> expect(replicas.getAtReplica("fixed:" + round % FIXED_KEYS), String.valueOf(round % FIXED_KEYS)));
    }

    static SSLContext trusting(String caFile) throws Exception {
        var store = KeyStore.getInstance(KeyStore.getDefaultType());
        store.load(null, null);
        try (var file = new FileInputStream(caFile)) {
            store.setCertificateEntry("ca", CertificateFactory.getInstance("X.509").generateCertificate(file));
        }
        var trust = TrustManagerFactory.getInstance("PKIX");
        trust.init(store);
        var context = SSLContext.getInstance("TLS");
        context.init(null, trust.getTrustManagers(), null);
        return context;
    }

    static boolean expect(Object got, Object wanted) {
        if (!wanted.equals(got)) {
            throw new IllegalStateException("got " + got + ", wanted " + wanted);
        }
        return true;
    }

    static boolean commands(String key, int round) {
        expect(client.incr(key), 1L);
        return expect(client.getDel(key), "1");
    }

    static boolean pipeline(JedisCluster client, String prefix) {
        expect(client.exists(prefix), false); // only single commands update the map after a failover
        List<Response<Long>> replies = new ArrayList<>();
        try (var batch = client.pipelined()) {
            for (int n = 0; n < 12; n++) {
                replies.add(batch.incr(prefix + ":" + n % 4));
            }
        }
        for (int n = 0; n < 12; n++) {
            long count;
            try {
                count = replies.get(n).get();
            } catch (JedisMovedDataException error) {
                count = client.incr(prefix + ":" + n % 4);
            }
            expect(count, n / 4 + 1L);
        }
        for (int n = 0; n < 4; n++) {
            expect(client.getDel(prefix + ":" + n), "3");
        }
        return true;
    }

    /** JedisCluster has no transactions of its own, so an application borrows the connection of the keys' slot. */
    static boolean transaction(String key, int round) {
        String from = "{" + key + "}:from", to = "{" + key + "}:to";
        client.set(from, "10");
        List<Object> replies = null;
        while (replies == null) {
            expect(client.get(from), "10"); // this also updates the map after a MOVED
            try (var node = new Jedis(client.getConnectionFromSlot(JedisClusterCRC16.getSlot(key)))) {
                node.watch(from);
                long balance = Long.parseLong(node.get(from));
                var batch = node.multi();
                batch.set(from, String.valueOf(balance - 1));
                batch.incr(to);
                replies = batch.exec();
            } catch (JedisMovedDataException error) {
                // The next attempt goes to the new owner.
            }
        }
        expect(replies, List.of("OK", 1L));
        expect(client.getDel(from), "9");
        return expect(client.getDel(to), "1");
    }

    /** Jedis does not follow a MOVED that comes after its time for retries. */
    static boolean pop(String key, int round) {
        List<String> reply = client.blpop(3, name + ":queue");
        return reply != null && expect(reply.get(1), "work");
    }

    /** As in Redis, a scan can miss or repeat keys that move. */
    static boolean scan(String key, int round) {
        return client.scanIteration(1000, "fixed:*").collect(new HashSet<>()).size() == FIXED_KEYS;
    }

    static boolean subscribe(String key, int round) {
        client.subscribe(new JedisPubSub() {
            @Override
            public void onMessage(String channel, String message) {
                expect(message, "hello");
                System.out.println("subscribe ok");
            }
        }, name + ":news");
        throw new IllegalStateException("the subscription has ended");
    }

    /** A move ends the subscription, and the next round subscribes again. */
    static boolean ssubscribe(String key, int round) {
        try {
            client.ssubscribe(new JedisShardedPubSub() {
                @Override
                public void onSMessage(String channel, String message) {
                    expect(message, "hello");
                    System.out.println("ssubscribe ok");
                }
            }, name + ":local");
        } catch (JedisMovedDataException error) {
            // The job "spublish" updates the map.
        }
        return false;
    }

    static void repeat(String job, Job work) {
        new Thread(() -> {
            for (int round = 0; ; round++) {
                try {
                    Thread.sleep(PAUSE_MS);
                    if (work.run(name + ":" + job + ":" + round, round)) {
                        System.out.println(job + " ok");
                    }
                } catch (Exception error) {
                    System.out.println(job + " error " + (error + ", cause: " + error.getCause()).replaceAll("\\s+", " "));
                }
            }
        }).start();
    }
}
