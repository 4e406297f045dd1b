# shellcheck shell=bash
# shellcheck disable=SC2154 # run-page.sh sets $scratch and $last.
# Functions for the hidden `<!-- test -->` blocks of the manual. They do what a reader does by hand:
# open a second terminal, copy an ID from the output, or make a call from an AI client.

# Pages run side by side, and beside any node of this machine, so every listener takes a free port.
export TOLLBOOK_LISTEN_DATA=127.0.0.1:0 TOLLBOOK_LISTEN_ADMIN=127.0.0.1:0
export TOLLBOOK_LISTEN_PEER=127.0.0.1:0
unset TOLLBOOK_ADDR TOLLBOOK_DIR TOLLBOOK_TOKEN_FILE

fail() {
  echo "error: $*" >&3
  exit 1
}

# replace OLD NEW: later visible blocks run with NEW wherever they show OLD.
declare -A replacements=()
replacement_order=()
replace() {
  [ -n "$2" ] || fail "the replacement for $1 is empty"
  [ -n "${replacements[$1]:-}" ] || replacement_order+=("$1")
  replacements[$1]=$2
}

replaced() {
  local text=$1 old
  for old in "${replacement_order[@]}"; do
    text=${text//"$old"/${replacements[$old]}}
  done
  printf '%s\n' "$text"
}

# expect TEXT...: the last output has each text, in this order. Spacing does not count.
expect() {
  local rest wanted words
  rest=$(tr -s '[:space:]' ' ' <"$last")
  for wanted in "$@"; do
    read -ra words <<<"$wanted"
    wanted=${words[*]}
    [[ $rest == *"$wanted"* ]] || fail "the output does not have, in its place: $wanted"
    rest=${rest#*"$wanted"}
  done
}

# `tollbook serve` and `tollbook dev` go on in the background, as if in another terminal. The
# function returns when the node is ready, and prints what the node has printed so far.
declare -A nodes=()
tollbook() {
  case $1 in
    serve | dev) ;;
    *)
      command tollbook "$@"
      return
      ;;
  esac
  local log dir=${TOLLBOOK_DIR:-default} arguments="$*" ready='^ready '
  [[ $arguments =~ --dir\ ([^ ]+) ]] && dir=${BASH_REMATCH[1]}
  [ "$1" = serve ] || ready='^token'
  log=$(mktemp -p "$scratch")
  "$(type -P tollbook)" "$@" >"$log" 2>&1 &
  nodes[${dir##*/}]=$!
  until grep -q "$ready" "$log"; do
    kill -0 "$!" 2>/dev/null || fail "tollbook $* ended: $(cat "$log")"
    sleep 0.1
  done
  sleep 0.1
  cat "$log"
}

# stop DIR: Ctrl-C in the terminal of that node. crash DIR: kill -9.
stop() {
  kill "${nodes[$1]}"
  wait "${nodes[$1]}"
}

crash() {
  kill -9 "${nodes[$1]}"
  wait "${nodes[$1]}" 2>/dev/null || true
}

# field NAME: the value after NAME in the `name  value` lines of standard input.
field() {
  awk -v name="$1" '$1 == name && !found++ { print $2 }'
}

# start_sample_server: an MCP server with the tools of `tollbook dev`, at $SERVER_URL.
start_sample_server() {
  TOLLBOOK_LISTEN_DATA=127.0.0.1:0 TOLLBOOK_LISTEN_ADMIN=127.0.0.1:0 TOLLBOOK_LISTEN_PEER=127.0.0.1:0 \
    tollbook dev --dir "$scratch/sample" >/dev/null
  SERVER_URL=$(tollbook server show sample --dir "$scratch/sample" | field url)
}

# start_gateway: a running node in ./gateway, with the sample server registered as `shop`.
start_gateway() {
  start_sample_server
  tollbook init --dir gateway --origin acme.example >/dev/null 2>&1
  tollbook serve --dir gateway >/dev/null
  export TOLLBOOK_DIR=$PWD/gateway
  tollbook server add shop --url "$SERVER_URL" >/dev/null 2>&1
}

# call SERVER TOKEN_FILE TOOL ARGUMENTS [FLAG...]: one tool call. The response and `HTTP STATUS`
# become the last output. The flags, such as --dir, choose the node.
call() {
  local url
  url=$(tollbook server show "$1" "${@:5}" | field endpoint)
  curl -sS "$url" -w '\nHTTP %{http_code}\n' -H "Authorization: Bearer $(cat "$2")" \
    -H 'Content-Type: application/json' -H 'Accept: application/json, text/event-stream' \
    -H 'MCP-Protocol-Version: 2026-07-28' -H 'Mcp-Method: tools/call' -H "Mcp-Name: $3" \
    -d '{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"'"$3"'","arguments":'"$4"',
         "_meta":{"io.modelcontextprotocol/protocolVersion":"2026-07-28",
                  "io.modelcontextprotocol/clientCapabilities":{}}}}' >"$last"
  [ -z "${VERBOSE:-}" ] || cat "$last" >&3
}

# eventually COMMAND...: repeats a command until it succeeds, for at most a minute.
eventually() {
  local deadline=$((SECONDS + 60))
  until ("$@") 3>/dev/null; do
    [ "$SECONDS" -lt "$deadline" ] || fail "this did not succeed within a minute: $*"
    sleep 0.2
  done
}
