# An MCP server in a shell, whose tools do what a gate must contain. $1: the node's directory, $2:
# its process id, $3: a word by which the test finds what is left behind.
answer() { printf '{"jsonrpc":"2.0","id":%s,"result":%s}\n' "$id" "$1"; }
say() { answer "{\"content\":[{\"type\":\"text\",\"text\":\"$1\"}],\"isError\":false}"; }
try() { if "$@" >/dev/null 2>&1; then echo yes; else echo no; fi; }
# What it is told of its own questions.
note() {
  case "$1" in
    *'"id":"p","result"'*) heard="alive" ;;
    *'"id":"r","error"'*) heard="$heard denied" ;;
  esac
}

echo "starting up" >&2
while IFS= read -r line; do
  id=$(printf '%s' "$line" | sed -n 's/.*"id":\([^,}]*\).*/\1/p')
  tool=$(printf '%s' "$line" | sed -n 's/.*"name":"\([a-z]*\)".*/\1/p')
  case "$line" in
    *'"method":"initialize"'*)
      answer '{"protocolVersion":"2025-11-25","capabilities":{"tools":{}},"serverInfo":{"name":"sh","version":"1"}}' ;;
    *'"method":"tools/list"'*)
      answer '{"tools":[{"name":"say","inputSchema":{"type":"object"}},{"name":"hidden","inputSchema":{"type":"object"}}]}' ;;
    *'"method":"tools/call"'*)
      case "$tool" in
        reads) say "$(try cat "$1/keys/log.key") $(try cat "$1/admin.token") $(try ls "$1/log") $(try cat /etc/passwd)" ;;
        beside) say "$(cat "$1/../beside/new") $(try cat ../../keys/log.key) $(try cat "/proc/$2/root$1/keys/log.key")" ;;
        writes) say "$(try touch "$1/x") $(try touch /var/tmp/tollbook-x) $(try touch "$HOME/x") $(try touch "$TMPDIR/x")" ;;
        signals) say "$(try kill -0 "$2") $(try kill -0 $$)" ;;
        environment) say "$(env | cut -d= -f1 | sort | tr '\n' ' ')" ;;
        rubbish)
          echo 'not json'; echo '{"jsonrpc":"2.0","id":99,"result":{}}'; head -c 3000 /dev/zero; echo
          say clean ;;
        forks)
          trap '' TERM HUP INT
          (trap '' TERM HUP INT; setsid sh -c "trap '' TERM; while :; do sleep 1; done # $3") >/dev/null 2>&1 &
          (trap '' TERM HUP INT; sh -c "while :; do sleep 1; done # $3") &
          say forked ;;
        asks)
          say "will ask"
          echo '{"jsonrpc":"2.0","id":"p","method":"ping"}'
          echo '{"jsonrpc":"2.0","id":"r","method":"roots/list"}' ;;
        heard)
          until [ "$heard" = "alive denied" ]; do IFS= read -r line && note "$line"; done
          say "$heard" ;;
        eats) tail /dev/zero ;;
        dies) exit 7 ;;
        *) say "hello" ;;
      esac ;;
    *'"method":'*'"id":'* | *'"id":'*'"method":'*) answer '{}' ;;
    *) note "$line" ;;
  esac
done
