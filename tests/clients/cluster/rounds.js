// What the Node.js programs of cluster_test.py share. That script describes the arguments and the output.
'use strict';
const { readFileSync } = require('node:fs');
const { setTimeout: sleep } = require('node:timers/promises');

const [ports, name, caFile, password] = process.argv.slice(2);
const FIXED_KEYS = 40, PAUSE_MS = 100;

function report(job, error) {
  console.log(error ? `${job} error ${String(error).replace(/\s+/g, ' ').slice(0, 400)}` : `${job} ok`);
}

// Each job gets a new key and the round's number. A round that returns false counts neither way.
function repeat(jobs) {
  Object.entries(jobs).forEach(async ([job, work]) => {
    for (let n = 0; ; n++) {
      await work(`${name}:${job}:${n}`, n).then((result) => result === false || report(job), (error) => report(job, error));
      await sleep(PAUSE_MS);
    }
  });
}

module.exports = {
  seeds: ports.split(',').map((port) => ({ host: '127.0.0.1', port: Number(port) })),
  name,
  ca: caFile && readFileSync(caFile),
  login: caFile ? { username: 'root', password } : {},
  FIXED_KEYS,
  TIMEOUT_MS: 60000, // for a busy machine
  report,
  repeat,
};
