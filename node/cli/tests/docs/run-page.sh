#!/usr/bin/env bash
# run-page.sh PAGE: runs the examples of one page of the manual, in a temporary directory, with the
# `tollbook` that is on PATH. docs/internals/writing.md describes the markup.
set -euo pipefail
shopt -u patsub_replacement 2>/dev/null || true

page=$(realpath "$1")
# shellcheck source=node/cli/tests/docs/scaffolding.sh
. "$(dirname "$0")/scaffolding.sh"

scratch=$(mktemp -d)
last=$scratch/last-output
mkdir "$scratch/work"
cd "$scratch/work"
# `tollbook call` finds the latest `tollbook dev` there, and pages run side by side.
[ -n "${SIGN_IN_AS:-}" ] || export XDG_CONFIG_HOME=$scratch/config
exec 3>&2

finish() {
  local status=$?
  if [ "$status" -ne 0 ]; then
    printf '%s:%s: the example failed:\n%s\nThe last output was:\n' "$page" "$began" "$body" >&3
    cat "$last" >&3
  fi
  # shellcheck disable=SC2046 # One argument for each job.
  kill -9 $(jobs -p) 2>/dev/null || true
  wait 2>/dev/null
  rm -rf "$scratch"
  exit "$status"
}
trap finish EXIT
trap 'exit 124' TERM

# Every fragment of the block must be in the last output, in order. Spacing does not count, and
# `…` stands for text that differs from run to run.
compare() {
  local fragments
  mapfile -t fragments <<<"${1//…/$'\n'}"
  expect "${fragments[@]}"
}

run_block() {
  local text
  text=$(replaced "$body")
  case $tag in
    test)
      eval "$body"
      ;;
    'sh run')
      eval "$text" >|"$last" 2>&1
      [ -z "${VERBOSE:-}" ] || printf '$ %s\n%s\n\n' "$text" "$(cat "$last")" >&3
      ;;
    'sh run fails')
      if bash -e -o pipefail -c "$text" >|"$last" 2>&1; then
        fail 'the command succeeded, but the page says that it fails'
      fi
      [ -z "${VERBOSE:-}" ] || printf '$ %s\n%s\n\n' "$text" "$(cat "$last")" >&3
      ;;
    *' output') compare "$text" ;;
    *' file='*) printf '%s\n' "$text" >"$(replaced "${tag#* file=}")" ;;
    *' append='*) printf '%s\n' "$text" >>"$(replaced "${tag#* append=}")" ;;
    *' run'*) fail "unknown block type: $tag" ;;
  esac
}

: >"$last"
mapfile -t page_lines <"$page"
closing='' body='' began=0 line_number=0
for page_line in "${page_lines[@]}"; do
  line_number=$((line_number + 1))
  if [ -z "$closing" ]; then
    # A block in a list item is indented.
    indent=${page_line%%[! ]*}
    page_line=${page_line#"$indent"}
    began=$line_number body=''
    case $page_line in
      '```'*) closing='```' tag=${page_line#'```'} ;;
      '<!-- test') closing='-->' tag=test ;;
      '<!-- test: '*' -->')
        tag=test body=${page_line#'<!-- test: '}
        body=${body%' -->'}
        run_block
        ;;
    esac
  elif [ "${page_line#"$indent"}" = "$closing" ]; then
    closing=''
    run_block
  else
    body+=${page_line#"$indent"}$'\n'
  fi
done
[ -z "$closing" ] || fail 'the block is not closed'
