# shellcheck shell=bash
# Sourced by scripts/test, from the root of the checkout. Sets `target`, and `toolchain`: cargo's options for its build.
# shellcheck disable=SC2034
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
toolchain=(--config tests/toolchain/config.toml)

# The host's OpenSSL saves compiling one, if it can be linked into a static binary with no other library. These are
# options, not exported variables, so that they cannot reach the shipped build. OPENSSL_NO_VENDOR=0 turns them off.
if [ "${OPENSSL_NO_VENDOR:-1}" != 0 ] && pkg-config --atleast-version=3 openssl 2> /dev/null &&
  cc -x c - -static -o /dev/null -Wl,-u,SSL_new -lssl -lcrypto <<< 'int main(void) {}' 2> /dev/null; then
  toolchain+=(
    --config "env.OPENSSL_NO_VENDOR='1'" --config "env.OPENSSL_STATIC='1'"
    --config "env.OPENSSL_LIB_DIR='$(pkg-config --variable=libdir openssl)'"
    --config "env.OPENSSL_INCLUDE_DIR='$(pkg-config --variable=includedir openssl)'"
  )
fi
