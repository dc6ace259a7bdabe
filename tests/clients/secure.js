// node-redis and ioredis over TLS: by password, by certificate, through Sentinel. usage: secure.js PRIMARY_PORT FOLLOWER_PORT CERTS_DIR
'use strict';
const assert = require('node:assert/strict');
const { readFileSync } = require('node:fs');
const Redis = require('ioredis');
const { createClient } = require('redis');
const { watchdog } = require('./steps');

const host = '127.0.0.1';
const [port, follower] = process.argv.slice(2, 4).map(Number);
const file = (name) => readFileSync(`${process.argv[4]}/${name}`);
const ca = file('ca.crt');
const user = { username: 'app', password: 'app secret' };

async function nodeRedis() {
  const socket = { host, port, tls: true, ca, reconnectStrategy: false };
  const open = (options) => createClient(options).on('error', () => {}).connect();
  const client = await open({ socket, ...user });
  const large = 'x'.repeat(3 << 20);
  await client.set('node:large', large);
  assert.equal(await client.get('node:large'), large);

  const certified = await open({ socket: { ...socket, cert: file('client-app/tls.crt'), key: file('client-app/tls.key') } });
  assert.equal(await certified.aclWhoAmI(), 'app');
  await assert.rejects(open({ socket, username: 'app', password: 'wrong' }), /WRONGPASS/);
}

async function ioredis() {
  const client = new Redis({
    name: 'c', sentinels: [{ host, port: follower }], ...user, tls: { ca }, enableTLSForSentinelMode: true,
    sentinelTLS: { ca }, sentinelUsername: user.username, sentinelPassword: user.password,
  });
  client.on('error', (e) => assert.fail(e));
  const keys = Array.from({ length: 500 }, (_, i) => `io:k${i}`);
  const pipeline = client.pipeline();
  for (const k of keys) pipeline.set(k, k);
  for (const k of keys) pipeline.get(k);
  assert.deepEqual((await pipeline.exec()).slice(keys.length).map(([, v]) => v), keys);
  assert.equal(client.stream.remotePort, port);
  assert.ok(client.stream.authorized);
}

watchdog();
nodeRedis().then(ioredis).then(() => process.exit(0));
