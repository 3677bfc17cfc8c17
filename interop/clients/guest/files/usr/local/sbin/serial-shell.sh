# Runs scripts for the host. Each line on the second serial port is a script in base64. The response is one line with the
# exit code and the output in base64.
exec <> /dev/ttyS1 >&0
stty raw -echo

# Usage: eventually COMMAND... Polls for two minutes of the guest's clock, which slows down with the host.
eventually() {
  local end=$((SECONDS + 120))
  until "$@"; do
    ((SECONDS < end)) || { echo "timed out waiting for: $*"; return 1; }
    sleep 1
  done
}
export -f eventually

echo ready
while read -r line; do
  base64 -d <<< "$line" > /run/script
  bash -e /run/script < /dev/null &> /run/output
  echo "$? $(base64 -w 0 /run/output)"
done
