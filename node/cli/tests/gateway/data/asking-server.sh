# shellcheck shell=bash
# A server of MCP 2026-07-28 whose tool needs two rounds. Only this process knows its states.
rounds=0
while read -r line; do
  id=$(printf '%s' "$line" | sed -n 's/.*"id":\([0-9]*\).*/\1/p')
  [ -n "$id" ] || continue
  rounds=$((rounds + 1))
  complete='"result":{"resultType":"complete","ttlMs":0,"cacheScope":"private"'
  case $line in
    *server/discover*) body=$complete',"supportedVersions":["2026-07-28"],"capabilities":{"tools":{}}}' ;;
    *tools/list*) body=$complete',"tools":[{"name":"pay","inputSchema":{"type":"object"}}]}' ;;
    *"\"requestState\":\"$$-"*) body=$complete',"content":[{"type":"text","text":"paid"}]}' ;;
    *requestState*) body='"error":{"code":-32602,"message":"the state of another process"}' ;;
    *tools/call*) body='"result":{"resultType":"input_required","requestState":"'"$$-$rounds"'"}' ;;
    *) body='"error":{"code":-32601,"message":"unknown"}' ;;
  esac
  printf '{"jsonrpc":"2.0","id":%s,%s}\n' "$id" "$body"
done
