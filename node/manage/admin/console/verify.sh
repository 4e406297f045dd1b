#!/usr/bin/env bash
# Prints verify.html: the template, with each file in its place. verification.js does the same in a browser.
set -euo pipefail
cd "$(dirname "$0")"
while IFS= read -r line; do
  case $line in
    "@include verify.js") cat verify/{hashes,stop,notes,records,files,calls,log,worker}.js ;;
    "@include "*) grep -v '^import ' "${line#@include }" ;;
    *) printf '%s\n' "$line" ;;
  esac
done <verify.template
