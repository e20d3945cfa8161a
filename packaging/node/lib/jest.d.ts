import type { Cluster } from './index.js';

declare global {
  /** The cluster of this test file, in the environment `vltava-testing/jest`. */
  var vltava: Cluster;
}
