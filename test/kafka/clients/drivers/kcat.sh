# The driver of kcat: see ../drivers.ts.
set -euo pipefail
command="$1" topic="$2"
shift 2
for setting in "$@"; do
  if [[ "$setting" == group.id=* ]]; then group="${setting#*=}"; fi
done
kcat=(kcat -F /dev/null -m 600 "${@/#/-X}")

case "$command" in
  produce) "${kcat[@]}" -P -t "$topic" -K ' ' ;;
  describe) "${kcat[@]}" -L -t "$topic" -J | jq --raw-output '"partitions \(.topics[0].partitions | length)"' ;;
  consume)
    "${kcat[@]}" -u -f 'record %p %o %k %s\n' -X auto.offset.reset=earliest -G "$group" "$topic" &
    cat > /dev/null
    kill "$!"
    wait "$!"
    ;;
  *) exit 2 ;;
esac
