'use strict';
// A Jest environment with one cluster for the test file, in the global variable `vltava`.

const { TestEnvironment } = require('jest-environment-node');
const { startCluster } = require('./index.js');

class VltavaEnvironment extends TestEnvironment {
  #options;
  #cluster;

  constructor(config, context) {
    super(config, context);
    this.#options = config.projectConfig.testEnvironmentOptions.vltava;
  }

  async setup() {
    await super.setup();
    this.#cluster = await startCluster(this.#options);
    this.global.vltava = this.#cluster;
  }

  async handleTestEvent(event, state) {
    if (event.name === 'test_done' && event.test.errors.length > 0) {
      this.global.console.error(await this.#cluster.logs());
    }
    // An error in teardown would hide the results of the file's tests.
    if (event.name === 'run_finish') {
      await this.#cluster.close().catch((error) => state.unhandledErrors.push(error));
    }
  }

  async teardown() {
    await this.#cluster?.close();
    await super.teardown();
  }
}

module.exports = VltavaEnvironment;
