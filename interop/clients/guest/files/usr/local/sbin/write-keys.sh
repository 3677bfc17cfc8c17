# Writes new keys until it is stopped, and prints each response on one line. Long keys fill a member's memory with few
# requests: each transaction has 24 keys of 48 KiB.
head -c 49152 /dev/urandom | base64 -w 0 > /run/padding
for ((n = 0; ; n++)); do
  # curl joins the parts, which is much faster than doing so in the shell.
  parts=()
  start='{"success":['
  for i in {10..33}; do
    printf -v part '%s{"requestPut":{"key":"%06d%d' "$start" "$n" "$i"
    parts+=(--json "$part" --json @/run/padding)
    start='"}},'
  done
  echo "$(curl -sS "${parts[@]}" --json '"}}]}' 127.0.0.1:2379/v3/kv/txn 2>&1)"
  sleep 0.5
done
