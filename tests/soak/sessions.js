// The session store of one web server: connect-redis, unchanged. Takes the router's port, its CA file, a password and a key prefix.
// Each line of the input is a method of the store with its arguments. Each line of the output is an outcome and a reply.
const { readFileSync } = require('node:fs');
const { createInterface } = require('node:readline');
// The package exports itself only to `import`, which does not search NODE_PATH.
const { RedisStore } = require(`${process.env.NODE_PATH}/connect-redis/dist/connect-redis.js`);
const { createClient, ErrorReply } = require('redis');

const [port, caFile, password, prefix] = process.argv.slice(2);
const socket = { host: '127.0.0.1', port: Number(port), tls: true, ca: readFileSync(caFile), reconnectStrategy: false };
let store;

async function call(method, ...args) {
  if (!store?.client.isReady) {
    const client = createClient({ socket, username: 'app', password }).on('error', () => {});
    try {
      store = new RedisStore({ client: await client.connect(), prefix });
    } catch (error) {
      return ['not done', `no connection: ${error}`];
    }
  }
  try {
    return ['done', await store[method](...args)];
  } catch (error) {
    if (!(error instanceof ErrorReply) || error.message.includes('INDOUBT')) return ['in doubt', `${error}`];
    return [error.message.startsWith('DONE') ? 'done' : 'not done', error.message];
  }
}

(async () => {
  for await (const line of createInterface({ input: process.stdin })) console.log(JSON.stringify(await call(...JSON.parse(line))));
  process.exit();
})();
