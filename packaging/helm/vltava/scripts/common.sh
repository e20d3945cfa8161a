# Sourced by the other scripts.
# shellcheck shell=bash disable=SC2034
set -uo pipefail
shopt -s nullglob dotglob

generated=/mnt/shared/config
data=/var/lib/kafka/data
account=/var/run/secrets/kubernetes.io/serviceaccount

log() { printf 'chart: %s\n' "$*" >&2; }
die() { log "$@"; exit 1; }

node_id() {
  local ordinal=${CHART_POD##*-}
  if [[ $CHART_ROLE == controller ]]; then echo $((1000 + ordinal)); else echo "$ordinal"; fi
}

# Prints what the node waits for.
is_ready() {
  local scheme=http
  [[ $CHART_NODE_PROTOCOL != *SSL ]] || scheme=https
  # The certificate does not name the loopback address.
  curl -sS --fail-with-body --insecure --noproxy '*' --max-time 5 "$scheme://127.0.0.1:9644/readyz"
}

# A broker also serves clients while its files are not applied.
is_serving() {
  local checks
  checks=$(is_ready) || [[ $checks == *'[+] broker:'* ]]
}

# api PATH: sets $status to the HTTP status, or 000, and $body to indented JSON or the error.
api() {
  local host=$KUBERNETES_SERVICE_HOST
  [[ $host != *:* ]] || host="[$host]"
  body=$(echo "Authorization: Bearer $(< "$account/token")" |
    curl -sS --noproxy '*' --max-time 5 --cacert "$account/ca.crt" --header @- \
      --write-out '\n%{http_code}' "https://$host:$KUBERNETES_SERVICE_PORT$1?pretty=true" 2>&1)
  status=${body##*$'\n'} body=${body%$'\n'*}
}

# secret_keys DIRECTORY: the keys of a mounted Secret, without the kubelet's own entries.
secret_keys() {
  local file
  for file in "$1"/*; do
    [[ ${file##*/} == ..* ]] || printf '%s\n' "${file##*/}"
  done
}

# read_password FILE: sets $password, without the byte order mark and line end that editors add.
read_password() {
  password=$(< "$1") || return
  password=${password#$'\xef\xbb\xbf'}
  password=${password%$'\r'}
  [[ -n $password && $password != *[$'\r\n']* ]]
}

# A keystore is one file, and a TLS Secret has two. Both come from the same version of the Secret.
write_keystore() {
  local version
  version=$(readlink -f /mnt/tls/..data) &&
    { cat "$version/tls.key" && echo && cat "$version/tls.crt"; } > "$generated/keystore.new" &&
    mv "$generated/keystore.new" "$generated/keystore.pem"
}
