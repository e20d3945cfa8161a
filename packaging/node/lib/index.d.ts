/// <reference lib="esnext.disposable" />

export type Configs = Record<string, string | number | boolean>;

export interface ClusterOptions {
  /** The number of nodes; by default 1. */
  nodes?: number;
  /** Topics to create, with the broker's defaults. */
  topics?: readonly string[];
  /** Broker configs. */
  config?: Configs;
  /** A YAML file or directory with topics, users and schemas, as for `vltava apply`. */
  apply?: string | URL;
  /** Require authentication, and enforce ACLs. */
  secure?: boolean;
  /** Keep data and logs here, instead of in a temporary directory. */
  directory?: string | URL;
  /** The first node's port, instead of a free one. Each node takes three in a row. */
  port?: number;
  /** The client port of each node, and no others. */
  ports?: readonly number[];
  /** Allow `fail`, `delay` and `loseResponse`. */
  faults?: boolean;
}

export type Api =
  | 'Produce' | 'Fetch' | 'OffsetCommit'
  | 'JoinGroup' | 'SyncGroup' | 'Heartbeat' | 'ConsumerGroupHeartbeat' | 'ShareGroupHeartbeat'
  | 'InitProducerId' | 'TxnOffsetCommit' | 'EndTxn';

/** Selects the requests of a fault. */
export interface Requests {
  topic?: string;
  group?: string;
  /** A client id. */
  client?: string;
  transactionalId?: string;
  /** The number of requests; by default 1. */
  count?: number;
}

export interface WaitOptions {
  /** In milliseconds; by default 30,000. */
  timeout?: number;
}

/** A rule for the next requests of one kind. If it never fires, the cluster's `reset` or `close` rejects. */
export interface Fault {
  /** The number of requests that it has hit so far. */
  fired(): Promise<number>;
  /** Resolves when it has fired `count` times. */
  wait(options?: WaitOptions): Promise<void>;
  /** Ends it, whether or not it has fired. */
  cancel(): Promise<void>;
}

export interface TopicOptions {
  partitions?: number;
  replicationFactor?: number;
  configs?: Configs;
}

export interface ClusterNode {
  readonly id: number;
  readonly bootstrapServer: string;
  readonly logFile: string;
}

export interface User {
  readonly mechanism: string;
  readonly password: string;
}

/** A cluster on loopback ports. It ends with `close()`, or with this process. */
export interface Cluster extends AsyncDisposable {
  /** The value for a client's `bootstrap.servers`. */
  readonly bootstrapServers: string;
  /** The same addresses, as KafkaJS takes them. */
  readonly brokers: string[];
  readonly registryUrl: string;
  readonly consoleUrl: string;
  readonly directory: string;
  readonly nodes: readonly ClusterNode[];
  /** The Java client properties of the super user; empty unless `secure`. */
  readonly clientConfig: Readonly<Record<string, string>>;
  /** The argument of KafkaJS's `new Kafka`: the brokers and, if `secure`, the super user's credentials. */
  readonly kafkaJsConfig: { brokers: string[]; sasl?: { mechanism: 'scram-sha-512'; username: string; password: string } };
  /** The same for the clients on librdkafka. */
  readonly librdkafkaConfig: Readonly<Record<string, string>>;
  /** The credentials of each user, by name. */
  readonly users: Readonly<Record<string, User>>;

  /** Resolves when every partition has a leader. */
  createTopic(name: string, options?: TopicOptions): Promise<void>;
  /** The id of the node that leads the partition; by default partition 0. */
  leader(topic: string, partition?: number): Promise<number>;
  /** Shuts the node down cleanly. */
  stop(node: number): Promise<void>;
  /** Ends the node with SIGKILL. */
  kill(node: number): Promise<void>;
  /** Freezes the node: its connections stay open, and it does not respond. */
  pause(node: number): Promise<void>;
  /** Lets a paused node continue. */
  resume(node: number): Promise<void>;
  /**
   * Starts a running, stopped or killed node again. Resolves when it is ready, or at once if it must wait for a majority
   * of the controllers.
   */
  restart(node: number): Promise<void>;
  /** The next requests take no effect, and get this error of Kafka's protocol, such as `NOT_ENOUGH_REPLICAS`. */
  fail(api: Api, error: string, requests?: Requests): Promise<Fault>;
  /** The next requests reach the broker so much later. */
  delay(api: Api, milliseconds: number, requests?: Requests): Promise<Fault>;
  /** The next requests take effect, and the connection closes in place of the response. */
  loseResponse(api: Api, requests?: Requests): Promise<Fault>;
  /** Ends all faults, and rejects if one has never fired. */
  clearFaults(): Promise<void>;
  /** Resolves when the group is stable and has all partitions of its topics. */
  waitUntilAssigned(group: string, options?: WaitOptions & { members?: number }): Promise<void>;
  /** Resolves when the group has committed all present records of these topics, or else of its own. */
  waitUntilCaughtUp(group: string, options?: WaitOptions & { topics?: readonly string[] }): Promise<void>;
  /** Resolves when only the last record of each key is left. */
  compact(topic: string): Promise<void>;
  /** Deletes the topic's records, as if their retention time had passed. */
  expire(topic: string): Promise<void>;
  /** Removes all records, empty groups and faults, and brings all nodes back. Topics and schemas stay. */
  reset(): Promise<void>;
  /** The last lines of each node's log, or the reason why there are none. */
  logs(): Promise<string>;
  /** Ends all nodes, and removes the temporary directory. Then rejects if a fault has never fired. */
  close(): Promise<void>;
}

/** The argument of a test function in Vitest or node:test. */
export type TestContext =
  | { onTestFinished(hook: () => Promise<void>): void }
  | { after(hook: () => Promise<void>): void };

/** Starts a cluster, which the caller closes. */
export function startCluster(options?: ClusterOptions): Promise<Cluster>;

/** Starts a cluster that ends with the test, and prints its log if the test fails. */
export function clusterForTest(context: TestContext, options?: ClusterOptions): Promise<Cluster>;

/** The cluster failed to start, has exited, or rejected a request; a wait timed out; or a fault never fired. */
export class VltavaError extends Error {}

/** This installation has no binary for the platform. */
export class UnsupportedPlatformError extends VltavaError {}
