# shellcheck shell=bash
# provide PROGRAM VERSION: puts it on PATH, from target/tools. It comes from conda-forge if micromamba is there, which
# saves minutes of compiling, and otherwise from crates.io.
provide() {
  local home=$PWD/target/tools/$1-$2
  PATH=$home/bin:$PATH
  [ -x "$home/bin/$1" ] ||
    { command -v micromamba > /dev/null && micromamba create -y -q -p "$home" -c conda-forge "$1=$2"; } ||
    cargo install --locked --debug --root "$home" "$1@$2"
}
