#!/usr/bin/env node
'use strict';
// The `vltava` command.

const { spawn } = require('node:child_process');
const { constants } = require('node:os');
const { isatty } = require('node:tty');
const { findBinary } = require('./binary.js');

function fail(error) {
  console.error(error.message);
  process.exit(1);
}

try {
  const env = { ...process.env, VLTAVA_BINARY: undefined };
  const child = spawn(findBinary(), process.argv.slice(2), { argv0: 'vltava', env, stdio: 'inherit' });
  child.on('error', fail);
  child.on('exit', (status, signal) => process.exit(status ?? 128 + constants.signals[signal]));

  // The terminal sends Ctrl-C to the child too, and a second signal would hurry its shutdown.
  process.on('SIGINT', () => [0, 1, 2].some(isatty) || child.kill('SIGINT'));
  for (const signal of ['SIGTERM', 'SIGHUP']) {
    process.on(signal, () => child.kill(signal));
  }
} catch (error) {
  fail(error);
}
