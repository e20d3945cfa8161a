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
  /** The first node's port, instead of a free one. */
  port?: number;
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
  /** The last lines of each node's log, or the reason why there are none. */
  logs(): Promise<string>;
  /** Ends all nodes, and removes the temporary directory. */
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

/** The cluster failed to start, has exited, or rejected a request. */
export class VltavaError extends Error {}

/** This installation has no binary for the platform. */
export class UnsupportedPlatformError extends VltavaError {}
