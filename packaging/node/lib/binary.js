'use strict';
// Finds the binary in the package that npm has selected for the platform.

const { UnsupportedPlatformError } = require('./errors.js');

function findBinary() {
  if (process.env.VLTAVA_BINARY) {
    return process.env.VLTAVA_BINARY;
  }

  const name = `vltava-testing-${process.platform}-${process.arch}`;
  try {
    return require.resolve(`${name}/bin/vltava`);
  } catch (cause) {
    const isBuilt = process.platform === 'linux' && ['x64', 'arm64'].includes(process.arch);
    const reason = isBuilt
      ? `The package ${name} is not installed. It is an optional dependency, and needs glibc 2.28 or later: install it. Without glibc`
      : `vltava-testing has no binary for ${process.platform} on ${process.arch}, only for Linux on x64 and arm64. Elsewhere`;
    throw new UnsupportedPlatformError(
      `${reason}, run the container image \`vltava\` (docs/container.md), or set VLTAVA_BINARY to your own build.`,
      { cause },
    );
  }
}

module.exports = { findBinary };
