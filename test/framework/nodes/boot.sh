# Usage: boot.sh NODE_DIR ADDRESS HUB_ADDRESS
# Runs as process 1 of a node's new namespaces, prepares what a kernel and an initrd would, and becomes systemd.
# The node must not be able to change a setting of the host by accident.
set -eu
cd "$1"
# /proc is still the host's. The caller needs this id to add the network interface.
read -r pid _ < /proc/self/stat
echo "$pid" > pid
until ip link show eth0 > /dev/null 2>&1; do sleep 0.1; done
ip link set lo up
ip link set eth0 up
ip address add "$2/24" dev eth0
# kubeadm and the kubelet advertise the address of the default route.
ip route add default via "$3"

cd root
mount --bind ../../shared shared
mount --bind -o ro / host
mount -t tmpfs -o mode=755 tmpfs run
mount -t tmpfs tmpfs tmp

mount -t tmpfs -o mode=755 tmpfs dev
cp -a /dev/{null,zero,full,random,urandom,tty,fd,stdin,stdout,stderr} dev
# The kubelet refuses to start without the kernel's log.
ln -s null dev/kmsg
mkdir dev/{pts,shm}
mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
ln -s pts/ptmx dev/ptmx

# Only the network's sysctls belong to the namespace.
mount -t proc proc proc
cat etc/hostname > proc/sys/kernel/hostname
mount --bind -o ro proc/sys proc/sys
mount --bind -o rw /proc/sys/net proc/sys/net
echo 1 > proc/sys/net/ipv4/ip_forward
# The kubelet exits if these have other values and it cannot write them.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
  kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
  file=$(mktemp -p run)
  echo "${setting#*=}" > "$file"
  mount --bind "$file" "proc/sys/${setting%=*}"
done

# systemd would mount every other controller, for the whole host, if it could create the directories.
mount -t sysfs -o ro sysfs sys
mount -t tmpfs -o mode=755 tmpfs sys/fs/cgroup
while IFS=: read -r _ controllers _; do
  name=${controllers#name=}
  target=sys/fs/cgroup/${name:-unified}
  mkdir "$target"
  case $controllers in
    "") mount -t cgroup2 cgroup2 "$target" ;;
    name=*) mount -t cgroup -o "none,$controllers" cgroup "$target" ;;
    *) mount -t cgroup -o "$controllers" cgroup "$target" ;;
  esac
done < proc/self/cgroup
mount -o remount,ro sys/fs/cgroup

pivot_root . old
cd /
umount --lazy /old
# Volumes that the kubelet mounts must propagate into containers.
mount --make-rshared /
exec /lib/systemd/systemd --unit=multi-user.target
