'use strict';
// A `vltava dev --control` process: one JSON line when it is ready, then one for each request.

const { spawn } = require('node:child_process');
const { createInterface } = require('node:readline');
// Taken now, because a test may install fake timers later.
const { setTimeout, clearTimeout } = require('node:timers');
const { findBinary } = require('./binary.js');
const { VltavaError } = require('./errors.js');

const PROTOCOL_VERSION = 1;
const EXIT_TIMEOUT_MS = 60_000;
const UNFIRED_FAULT_STATUS = 3;
const NOTES_KEPT = 32_768;

class Control {
  notes = '';
  #child;
  #exited;
  /** Those who wait for a line, in the order of their requests. */
  #waiting = [];
  /** Why no request can succeed any more. */
  #failure;
  #isClosed = false;

  constructor(options) {
    const binary = findBinary();
    // Such variables would override the configuration of every node.
    const env = Object.fromEntries(Object.entries(process.env).filter(([key]) => !key.startsWith('VLTAVA_')));
    // In its own session it cleans up after a kill of the process group.
    this.#child = spawn(binary, ['dev', '--control', ...options], { env, detached: true });

    this.#child.on('error', (error) => {
      this.#failure ??= `Failed to run ${binary}: ${error.code}. It must be an executable file, on a file system `
        + 'without noexec. VLTAVA_BINARY selects another.';
    });
    // If the process has exited, the close event reports why.
    this.#child.stdin.on('error', () => {});
    this.#child.stderr.setEncoding('utf8').on('data', (text) => {
      this.notes = (this.notes + text).slice(-NOTES_KEPT);
    });
    createInterface({ input: this.#child.stdout }).on('line', (line) => this.#waiting.shift()?.resolve(line));

    this.#exited = new Promise((resolve) => {
      this.#child.on('close', (status, signal) => {
        this.#failure ??= `vltava dev exited with status ${status ?? signal}:\n${this.notes}`.trimEnd();
        for (const waiter of this.#waiting.splice(0)) {
          waiter.reject(new VltavaError(this.#failure));
        }
        resolve();
      });
    });
  }

  async awaitReady() {
    const ready = await this.#read();
    if (ready.version !== PROTOCOL_VERSION) {
      throw new VltavaError(
        `The binary has control protocol ${ready.version}, and this package needs ${PROTOCOL_VERSION}. `
          + "Unset VLTAVA_BINARY, or use a build of the package's version.",
      );
    }
    return ready;
  }

  async request(request, fields = {}) {
    if (this.#failure) {
      throw new VltavaError(this.#failure);
    }

    this.#child.stdin.write(`${JSON.stringify({ request, ...fields })}\n`);
    const response = await this.#read();
    if (!response.ok) {
      throw new VltavaError(response.error);
    }
    return response;
  }

  async close() {
    const isFirst = !this.#isClosed;
    this.#isClosed = true;
    this.#failure ??= 'The cluster is closed';
    this.#child.kill('SIGTERM');

    const timer = setTimeout(() => this.#child.kill('SIGKILL'), EXIT_TIMEOUT_MS);
    await this.#exited;
    clearTimeout(timer);

    if (isFirst && this.#child.exitCode === UNFIRED_FAULT_STATUS) {
      throw new VltavaError(this.notes.trimEnd());
    }
  }

  async #read() {
    const line = new Promise((resolve, reject) => this.#waiting.push({ resolve, reject }));
    this.#holdEventLoop();
    try {
      return JSON.parse(await line);
    } finally {
      this.#holdEventLoop();
    }
  }

  /** Only while a response is due, so that a cluster that nobody closes does not keep the test runner alive. */
  #holdEventLoop() {
    const method = this.#waiting.length > 0 ? 'ref' : 'unref';
    for (const handle of [this.#child, ...this.#child.stdio]) {
      handle[method]();
    }
  }
}

module.exports = { Control };
