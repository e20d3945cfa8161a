# shellcheck shell=bash
# Sourced by scripts/test: selects, runs and reports its steps, by its variables `list`, `names` and `seed`.
# shellcheck disable=SC2154
logs=$(mktemp -d ${list:+--dry-run} -t vltava-test-XXXXXX)
status=0
export TIMEFORMAT='%0R %0U %0S'
declare -A background=()
trap 'kill -- "${background[@]/#/-}" 2> /dev/null' EXIT
trap 'exit 130' INT

is_selected() { [ -z "$list" ] && [[ ${#names[@]} = 0 || " ${names[*]} " = *" $1 "* ]]; }
runs() { if [ -n "$list" ]; then echo "$1"; fi; is_selected "$1"; }
suite() { PYTHONPATH=tests/system python3 -m "suite.$1" "${@:2}"; }
report() { suite report "$logs" "$@" || { status=1; return 1; }; }

# measure NAME COMMAND...: runs it with its output in a file, and prints its result.
measure() {
  local name=$1; shift
  if [ ${#background[@]} = 0 ]; then
    { time "$@" > "$logs/$name.log" 2>&1; } 2> "$logs/$name.time"
  else
    # In this shell, the CPU time would include the steps that end meanwhile.
    (time "$@" > "$logs/$name.log" 2>&1) 2> "$logs/$name.time"
  fi
  report "$name" $?
}
step() { if runs "$1"; then measure "$@"; fi; }

# beside NAME COMMAND...: starts a step, which `finish` waits for.
beside() {
  runs "$1" || return 0
  local name=$1; shift
  setsid bash -c 'time "$@" 2>&1' step "$@" > "$logs/$name.log" 2> "$logs/$name.time" &
  background[$name]=$!
}

# begin NAME COMMAND...: as beside, with only idle CPU time. Linux may schedule by session before it looks at nice.
begin() {
  beside "$1" bash -c '{ echo 19 > /proc/self/autogroup; } 2> /dev/null; exec nice -n 19 "$@"' idle "${@:2}"
}

finish() {
  local name
  for name in "$@"; do
    is_selected "$name" || continue
    wait "${background[$name]}"
    report "$name" $?
    unset "background[$name]"
  done
}

conclude() {
  [ -z "$list" ] || exit 0
  echo "logs and JUnit reports: $logs, $SECONDS s, seed $seed"
  report
  exit $status
}
