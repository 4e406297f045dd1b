#!/usr/bin/env bash
# notes.sh FOLDER: a stdio server with a tool that reads, one that writes, and one that deletes.
tools='{"name":"get_note","inputSchema":{"type":"object","properties":{"id":{"type":"string"}}}},
{"name":"create_note","inputSchema":{"type":"object"}},{"name":"get_crash","inputSchema":{"type":"object"}},
{"name":"delete_note","inputSchema":{"type":"object"}},{"name":"get_count","inputSchema":{"type":"object"}}'
count=0
while read -r line; do
  [[ $line =~ \"id\":([^,}]+) ]] || continue
  id=${BASH_REMATCH[1]} reply='"error":{"code":-32601,"message":"unknown"}'
  case $line in
    *'"initialize"'*)
      reply='"result":{"protocolVersion":"2025-11-25","capabilities":{"tools":{}},"serverInfo":{"name":"notes","version":"1"}}'
      ;;
    *tools/list*) reply="\"result\":{\"tools\":[${tools//$'\n'/}]}" ;;
    *get_count*) reply="\"result\":{\"content\":[{\"type\":\"text\",\"text\":\"$((++count))\"}]}" ;;
    *get_crash*) exit 1 ;;
    *get_note*) reply='"result":{"content":[{"type":"text","text":"milk"}]}' ;;
    *create_note*)
      reply='"result":{"content":[{"type":"text","text":"Permission denied"}],"isError":true}'
      if touch "$1/note" 2>/dev/null; then reply='"result":{"content":[]}'; fi
      ;;
    *delete_note*) reply='"result":{"content":[]}' ;;
  esac
  echo "{\"jsonrpc\":\"2.0\",\"id\":$id,$reply}"
done
