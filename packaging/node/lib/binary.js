'use strict';
// Finds the binary in the package for the platform.

const { existsSync } = require('node:fs');
const { UnsupportedPlatformError } = require('./errors.js');

const GLIBC_LOADERS = { x64: '/lib64/ld-linux-x86-64.so.2', arm64: '/lib/ld-linux-aarch64.so.1' };
const ELSEWHERE = 'run the container image `vltava` (docs/container.md), or set VLTAVA_BINARY to your own build.';

function findBinary() {
  if (process.env.VLTAVA_BINARY) {
    return process.env.VLTAVA_BINARY;
  }

  const { platform, arch } = process;
  if (!['linux', 'darwin'].includes(platform) || !['x64', 'arm64'].includes(arch)) {
    throw new UnsupportedPlatformError(`vltava-testing has no binary for ${platform} on ${arch}, only for Linux and macOS on `
      + `x64 and arm64. On Windows, run the tests in WSL 2. Elsewhere, ${ELSEWHERE}`);
  }
  if (platform === 'linux' && !existsSync(GLIBC_LOADERS[arch])) {
    throw new UnsupportedPlatformError(`The binary needs glibc 2.28 or later, and ${GLIBC_LOADERS[arch]} is missing: ${ELSEWHERE}`);
  }

  const name = `vltava-testing-${platform}-${arch}`;
  try {
    return require.resolve(`${name}/bin/vltava`);
  } catch (cause) {
    const file = `./${name}-${require('../package.json').version}.tgz`;
    throw new UnsupportedPlatformError(`The binary is not installed. With the release's file, run npm install --save-dev ${file}`, { cause });
  }
}

module.exports = { findBinary };
