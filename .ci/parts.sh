# shellcheck shell=bash
# The command line of .ci/run, .ci/long and .ci/release.

# select_parts "KNOWN..." [PART...]: sets the array `parts`, by default to all known ones. An unknown part ends the script.
select_parts() {
  local known part
  read -ra known <<<"${1//$'\n'/ }"
  parts=("${@:2}")
  if [ ${#parts[@]} -eq 0 ]; then parts=("${known[@]}"); fi
  for part in "${parts[@]}"; do
    if [[ " ${known[*]} " != *" $part "* || "$part" == *" "* ]]; then
      echo "unknown part '$part'; choose from: ${known[*]}" >&2
      exit 2
    fi
  done
}

# selected PATTERN: whether one of the parts matches.
selected() { [[ " ${parts[*]} " =~ \ ($1)\  ]]; }
