'use strict';
// index.d.ts documents this interface.

const { fileURLToPath } = require('node:url');
const { Control } = require('./control.js');
const { VltavaError, UnsupportedPlatformError } = require('./errors.js');

/** Vitest's default of 10 s is too short on a busy machine, where the start may still be under way. */
const FINISH_TIMEOUT_MS = 120_000;

/** Clusters of finished tests, whose ports or directory the next may need. */
const closing = new Set();

class Cluster {
  #control;

  constructor(control, ready) {
    this.#control = control;
    this.bootstrapServers = ready.bootstrapServers;
    this.brokers = ready.bootstrapServers.split(',');
    this.registryUrl = ready.registryUrl;
    this.consoleUrl = ready.consoleUrl;
    this.directory = ready.directory;
    this.nodes = ready.nodes.map(({ id, bootstrapServer, logFile }) => ({ id, bootstrapServer, logFile }));
    this.clientConfig = ready.clientConfig;
    this.users = ready.users;
  }

  async createTopic(name, options = {}) {
    const { partitions, replicationFactor, configs = {}, ...unknown } = options;
    rejectUnknown(unknown, 'partitions, replicationFactor and configs');

    const texts = Object.fromEntries(Object.entries(configs).map(([key, value]) => [key, String(value)]));
    await this.#control.request('createTopic', { name, partitions, replicationFactor, configs: texts });
  }

  async leader(topic, partition = 0) {
    return (await this.#control.request('leader', { topic, partition })).node;
  }

  async stop(node) {
    await this.#control.request('stop', { node });
  }

  async kill(node) {
    await this.#control.request('kill', { node });
  }

  async pause(node) {
    await this.#control.request('pause', { node });
  }

  async resume(node) {
    await this.#control.request('resume', { node });
  }

  async restart(node) {
    await this.#control.request('restart', { node });
  }

  async logs() {
    try {
      const { logs } = await this.#control.request('logs');
      return this.#control.notes + logs;
    } catch (error) {
      return error.message;
    }
  }

  close() {
    return this.#control.close();
  }

  [Symbol.asyncDispose]() {
    return this.close();
  }
}

function rejectUnknown(unknown, known) {
  const [name] = Object.keys(unknown);
  if (name !== undefined) {
    throw new TypeError(`Unknown option ${name}: the options are ${known}`);
  }
}

async function startCluster(options = {}) {
  const { nodes, topics = [], config = {}, apply, secure, directory, port, ...unknown } = options;
  rejectUnknown(unknown, 'nodes, topics, config, apply, secure, directory and port');
  if (!Array.isArray(topics)) {
    throw new TypeError(`topics must be an array of names, not ${JSON.stringify(topics)}`);
  }

  await Promise.all(closing);
  const control = new Control([
    ...Object.entries({ nodes, apply, dir: directory, port })
      .filter(([, value]) => value !== undefined && value !== null)
      .map(([name, value]) => `--${name}=${value?.href ? fileURLToPath(value.href) : value}`),
    ...Object.entries(config).map(([key, value]) => `--config=${key}=${value}`),
    ...topics.map((name) => `--topic=${name}`),
    ...(secure ? ['--secure'] : []),
  ]);
  try {
    const ready = await control.awaitReady();
    for (const warning of ready.warnings) {
      process.emitWarning(warning, 'VltavaWarning');
    }
    return new Cluster(control, ready);
  } catch (error) {
    await control.close();
    throw error;
  }
}

async function clusterForTest(context, options) {
  const isVitest = typeof context?.onTestFinished === 'function';
  if (!isVitest && typeof context?.after !== 'function') {
    throw new TypeError('clusterForTest needs the test context of Vitest or node:test. In Jest, use vltava-testing/jest');
  }

  // The hooks are registered at once, because the test may time out during the start.
  const starting = startCluster(options);
  const started = starting.catch(() => undefined);
  if (isVitest) {
    context.onTestFinished(async () => {
      await printLogsIf(context.task.result?.state === 'fail', await started);
      await (await started)?.close();
    }, FINISH_TIMEOUT_MS);
  } else {
    finishWithNodeTest(context, started);
  }
  return starting;
}

async function printLogsIf(hasFailed, cluster) {
  if (cluster && hasFailed) {
    console.error(await cluster.logs());
  }
}

function finishWithNodeTest(context, started) {
  // A parent counts its subtests' failures only after its signal.
  let hasFailedSubtest = false;
  context.afterEach((subtest) => {
    hasFailedSubtest ||= subtest.passed === false;
  });

  // Not in a hook: the test's later hooks may use the cluster, and a failed one skips the rest. The signal follows them.
  const finish = async () => {
    await printLogsIf(hasFailedSubtest || context.passed === false, await started);
    await (await started)?.close();
  };
  const onEnd = () => {
    const closed = finish().finally(() => closing.delete(closed));
    closing.add(closed);
  };
  if (context.signal.aborted) {
    onEnd();
  } else {
    context.signal.addEventListener('abort', onEnd);
  }
}

module.exports = { startCluster, clusterForTest, VltavaError, UnsupportedPlatformError };
