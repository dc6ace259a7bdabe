// Helpers for the Node.js tests, including the restart handshake with the script that runs them.
'use strict';
const { once } = require('node:events');

// The server is killed and started again; resolves when it is ready.
async function restart() {
  process.stdout.write('restart\n');
  await once(process.stdin, 'data');
}

// An answer that never comes is a failure, too.
function watchdog() {
  setTimeout(() => {
    process.stderr.write('no answer for a minute\n');
    process.exit(1);
  }, 60000).unref();
}

module.exports = { restart, watchdog };
