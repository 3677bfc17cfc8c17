# Usage: install.sh NODE_DIR FILES KUBERNETES CONTAINERD CRICTL DISK_GIB
# Creates a node's file systems below NODE_DIR/root, in the hub's mount namespace. The root is an overlay on the host's,
# which is never written to.
set -eu
cd "$1"
mkdir memory root
mount -t tmpfs tmpfs memory
mkdir -p memory/{work,upper/etc/systemd}
# A character device 0:0 hides the host's file of that name. The node must not start the host's services.
for path in root home opt etc/{kubernetes,cni,containerd,cairn,hosts,hostname,machine-id,resolv.conf,systemd/system}; do
  mknod "memory/upper/$path" c 0 0
done
mount -t overlay overlay -o lowerdir=/,upperdir=memory/upper,workdir=memory/work root

# containerd cannot keep its overlays on an overlay. A real file system can also be filled.
truncate -s "$6G" disk
mkfs.ext4 -q -m 0 -E lazy_journal_init=1 disk
mount -o loop,noinit_itable disk root/var

cd root
rm -rf lib/systemd/system/*.wants lib/systemd/system-generators etc/default/{etcd,kubelet,cairn-backup}
mkdir -p var/{lib,backups,log/journal} root/.kube home opt/cni/bin etc/cni/net.d lib/modules shared host old
mkdir -m 1777 var/tmp
ln -s ../run var/run
ln -s /etc/kubernetes/admin.conf root/.kube/config
cp -r "$2/etc" .
tr -d - < /proc/sys/kernel/random/uuid > etc/machine-id

mkdir etc/systemd/system/multi-user.target.wants
ln -s ../{containerd,kubelet}.service /lib/systemd/system/systemd-journald.service etc/systemd/system/multi-user.target.wants
ln -s /dev/null etc/systemd/system/systemd-journald-audit.socket

# Binds a program instead of copying it, because the overlay keeps its files in memory.
provide() {
  local target=$1/${2##*/}
  rm -f "$target" "usr/local/bin/${2##*/}"
  touch "$target"
  mount --bind -o ro "$2" "$target"
}
for program in "$3"/{kubeadm,kubelet,kubectl,helm} "$4"/usr/bin/{containerd,containerd-shim-runc-v2,ctr} "$5"; do
  provide usr/bin "$program"
done
for program in "$4"/usr/lib/cni/{loopback,ptp,host-local,portmap}; do provide opt/cni/bin "$program"; done
