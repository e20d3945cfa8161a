// Runs in a project that has installed the packages.
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { test } from 'node:test';
import { Kafka } from 'kafkajs';
import { VltavaError, clusterForTest, startCluster } from 'vltava-testing';
/** @import {} from 'vltava-testing/jest' */

test('options reach the broker, and concurrent requests get their own responses', async (t) => {
  const cluster = await clusterForTest(t, { topics: ['orders'], config: { 'num.partitions': 4 } });
  const [, , leader] = await Promise.all([
    cluster.createTopic('prices', { partitions: 2, replicationFactor: 1, configs: { 'retention.ms': 1234 } }),
    assert.rejects(cluster.kill(7), VltavaError),
    cluster.leader('orders', 3),
  ]);
  assert.equal(leader, cluster.nodes[0].id);

  const admin = new Kafka({ brokers: [cluster.nodes[0].bootstrapServer] }).admin();
  assert.equal((await admin.fetchTopicMetadata({ topics: ['prices'] })).topics[0].partitions.length, 2);
  const resources = [{ type: 2, name: 'prices', configNames: ['retention.ms'] }];
  const described = await admin.describeConfigs({ resources, includeSynonyms: false });
  assert.equal(described.resources[0].configEntries[0].configValue, '1234');
  await admin.disconnect();
});

test('a paused node responds only after resume, and a stopped one not at all', async (t) => {
  const cluster = await clusterForTest(t);
  await cluster.pause(1);
  await assert.rejects(fetch(cluster.consoleUrl, { signal: AbortSignal.timeout(300) }), { name: 'TimeoutError' });

  await cluster.resume(1);
  assert.deepEqual(await (await fetch(`${cluster.registryUrl}/subjects`)).json(), []);

  await cluster.stop(1);
  await assert.rejects(fetch(cluster.consoleUrl), /fetch failed/);
});

test('a user of a secure cluster sees only its topics', async (t) => {
  const apply = new URL('users.yaml', import.meta.url);
  const cluster = await clusterForTest(t, { secure: true, apply, topics: ['orders', 'salaries'] });
  assert.equal(cluster.clientConfig['security.protocol'], 'SASL_PLAINTEXT');

  const { password } = cluster.users.shop;
  const admin = new Kafka({ brokers: cluster.brokers, sasl: { mechanism: 'scram-sha-512', username: 'shop', password } }).admin();
  assert.deepEqual(await admin.listTopics(), ['orders']);
  await admin.disconnect();
});

test('faults, waits and a reset work in a secure cluster, while a consumer runs', async (t) => {
  const cluster = await clusterForTest(t, { secure: true, faults: true, ports: [0] });
  await cluster.createTopic('prices', { configs: { 'cleanup.policy': 'compact,delete' } });
  assert.equal(cluster.librdkafkaConfig['sasl.username'], 'vltava-admin');
  const kafka = new Kafka({ ...cluster.kafkaJsConfig, clientId: 'shop' });
  const [producer, consumer, admin] = [kafka.producer(), kafka.consumer({ groupId: 'billing', maxWaitTimeInMs: 20 }), kafka.admin()];
  t.after(() => Promise.all([producer, consumer, admin].map((client) => client.disconnect())));
  const send = () => producer.send({ topic: 'prices', messages: [{ key: 'tea', value: '1' }, { key: 'tea', value: '2' }] });

  await producer.connect();
  const fault = await cluster.fail('Produce', 'INVALID_RECORD', { client: 'shop' });
  await assert.rejects(send(), { type: 'INVALID_RECORD' });
  assert.equal(await fault.fired(), 1);
  await send();
  await cluster.compact('prices');

  let received = 0;
  await consumer.subscribe({ topic: 'prices', fromBeginning: true });
  await consumer.run({ eachMessage: async () => { received += 1; } });
  await cluster.waitUntilAssigned('billing', { members: 1 });
  await (await cluster.delay('Fetch', 10, { topic: 'prices', count: 2 })).wait({ timeout: 60_000 });
  await (await cluster.loseResponse('EndTxn', { transactionalId: 'none' })).cancel();
  await cluster.clearFaults();

  for (const empty of [() => cluster.reset(), () => cluster.expire('prices')]) {
    await send();
    await cluster.waitUntilCaughtUp('billing', { topics: ['prices'] });
    await empty();
    const [{ low, high }] = await admin.fetchTopicOffsets('prices');
    assert.equal(low, high);
  }
  assert.equal(received, 5);
});

test('disposal removes the directory, and later requests fail', async () => {
  const cluster = await startCluster();
  {
    await using running = cluster;
    assert.ok(existsSync(running.nodes[0].logFile));
  }

  assert.ok(!existsSync(cluster.directory));
  await assert.rejects(cluster.restart(1), /closed/);
  assert.match(await cluster.logs(), /closed/);
  await cluster.close();
});

test("a test's own hooks run before its cluster ends", async (t) => {
  let directory = '';
  await t.test('with a hook', async (inner) => {
    const cluster = await clusterForTest(inner);
    directory = cluster.directory;
    inner.after(() => cluster.createTopic('late'));
  });

  await clusterForTest(t);
  assert.ok(!existsSync(directory));
});

test('a failed start names its cause', async (t) => {
  await assert.rejects(startCluster({ config: { 'num.partitions': 'many' } }), /num\.partitions/);
  // @ts-expect-error: the types reject it too.
  await assert.rejects(startCluster({ brokers: 3 }), /Unknown option brokers/);

  t.after(() => delete process.env.VLTAVA_BINARY);
  process.env.VLTAVA_BINARY = './users.yaml';
  await assert.rejects(startCluster(), /EACCES.*noexec/);
});

/** @type {typeof globalThis.vltava extends import('vltava-testing').Cluster ? true : never} */
export const isJestGlobalDeclared = true;
