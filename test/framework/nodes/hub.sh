# Usage: hub.sh DIR HUB_ADDRESS COMMAND...
# Creates the namespaces that contain a whole rig, and runs COMMAND in them. Standard input lists the
# nodes' cgroups. When it closes, which also happens if the caller is killed, this script removes the rig. The kernel
# ends its processes, mounts, network interfaces and loop devices, so only cgroups and files are left to delete.
dir=$1

# /proc is still the host's, so it has the process id by which others enter these namespaces.
setpriv --pdeathsig KILL unshare --net --mount --pid --fork --kill-child bash --norc -ec '
  ip link set lo up
  ip link add lan address 02:00:00:00:00:fe up type bridge
  ip address add "$2/24" dev lan
  echo 1 > /proc/sys/net/ipv4/ip_forward
  read -r pid _ < /proc/self/stat
  echo "$pid" > "$1/pid"
  "${@:3}" & wait $!' hub "$@" < /dev/null &
listed=$(cat)
kill -KILL $!

for _ in $(seq 600); do
  cgroups=$(for path in $listed; do [ ! -d "$path" ] || echo "$path"; done)
  [ -n "$cgroups" ] || break
  for path in $cgroups; do
    # runc freezes a container while it updates it, and a frozen process does not die.
    find "$path" -name freezer.state -exec sh -c 'echo THAWED > "$0"' {} ';'
    find "$path" -depth -type d -delete
  done 2> /dev/null
  sleep 0.1
done
wait
rm -rf "$dir"
[ -z "$cgroups" ]
