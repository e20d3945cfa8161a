'use strict';
// index.d.ts documents this interface.

const { fileURLToPath } = require('node:url');
const { Control } = require('./control.js');
const { VltavaError, UnsupportedPlatformError } = require('./errors.js');

/** Vitest's default of 10 s is too short on a busy machine, where the start may still be under way. */
const FINISH_TIMEOUT_MS = 120_000;

/** Clusters of finished tests, whose ports or directory the next may need. */
const closing = new Set();

class Fault {
  #control;
  #id;

  constructor(control, id) {
    this.#control = control;
    this.#id = id;
  }

  async fired() {
    return (await this.#control.request('countFault', { fault: this.#id })).fired;
  }

  async wait(options = {}) {
    const { timeout, ...unknown } = options;
    rejectUnknown(unknown, 'timeout');
    await this.#control.request('awaitFault', { fault: this.#id, timeoutMs: timeout });
  }

  async cancel() {
    await this.#control.request('cancelFault', { fault: this.#id });
  }
}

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
    // VLTAVA_BINARY may name a release that does not send it.
    this.librdkafkaConfig = ready.librdkafkaConfig ?? { 'bootstrap.servers': ready.bootstrapServers };

    const { 'sasl.mechanism': mechanism, 'sasl.username': username, 'sasl.password': password } = this.librdkafkaConfig;
    const login = mechanism ? { sasl: { mechanism: mechanism.toLowerCase(), username, password } } : {};
    this.kafkaJsConfig = { brokers: this.brokers, ...login };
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

  fail(api, error, requests) {
    return this.#addFault({ api, error }, requests);
  }

  delay(api, milliseconds, requests) {
    return this.#addFault({ api, delayMs: milliseconds }, requests);
  }

  loseResponse(api, requests) {
    return this.#addFault({ api, loseResponse: true }, requests);
  }

  async #addFault(rule, requests = {}) {
    const { topic, group, client, transactionalId, count, ...unknown } = requests;
    rejectUnknown(unknown, 'topic, group, client, transactionalId and count');

    const { fault } = await this.#control.request('addFault', { ...rule, topic, group, client, transactionalId, count });
    return new Fault(this.#control, fault);
  }

  async clearFaults() {
    await this.#control.request('clearFaults');
  }

  async waitUntilAssigned(group, options = {}) {
    const { members, timeout, ...unknown } = options;
    rejectUnknown(unknown, 'members and timeout');
    await this.#control.request('awaitAssigned', { group, members, timeoutMs: timeout });
  }

  async waitUntilCaughtUp(group, options = {}) {
    const { topics, timeout, ...unknown } = options;
    rejectUnknown(unknown, 'topics and timeout');
    await this.#control.request('awaitCaughtUp', { group, topics, timeoutMs: timeout });
  }

  async compact(topic) {
    await this.#control.request('compact', { topic });
  }

  async expire(topic) {
    await this.#control.request('expire', { topic });
  }

  async reset() {
    await this.#control.request('reset');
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
  const { nodes, topics = [], config = {}, apply, secure, directory, port, ports, faults, ...unknown } = options;
  rejectUnknown(unknown, 'nodes, topics, config, apply, secure, directory, port, ports and faults');
  if (!Array.isArray(topics)) {
    throw new TypeError(`topics must be an array of names, not ${JSON.stringify(topics)}`);
  }

  await Promise.all(closing);
  const control = new Control([
    ...Object.entries({ nodes, apply, dir: directory, port, ports })
      .filter(([, value]) => value !== undefined && value !== null)
      .map(([name, value]) => `--${name}=${value?.href ? fileURLToPath(value.href) : value}`),
    ...Object.entries(config).map(([key, value]) => `--config=${key}=${value}`),
    ...topics.map((name) => `--topic=${name}`),
    ...(faults ? ['--faults'] : []),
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
  // The test has ended by then, so a fault that never fired fails its file.
  const report = (error) => {
    console.error(`${context.name}: ${error.message}`);
    process.exitCode = 1;
  };
  const onEnd = () => {
    const closed = finish().catch(report).finally(() => closing.delete(closed));
    closing.add(closed);
  };
  if (context.signal.aborted) {
    onEnd();
  } else {
    context.signal.addEventListener('abort', onEnd);
  }
}

module.exports = { startCluster, clusterForTest, VltavaError, UnsupportedPlatformError };
