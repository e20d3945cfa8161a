'use strict';

class VltavaError extends Error {
  name = 'VltavaError';
}

class UnsupportedPlatformError extends VltavaError {
  name = 'UnsupportedPlatformError';
}

module.exports = { VltavaError, UnsupportedPlatformError };
