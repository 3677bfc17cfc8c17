# Unpacks Debian's kernel as ./kernel, and packages.txt with its dependencies into ./root. No install script runs.
set -euo pipefail
rm -rf root packages
mkdir -p packages/partial root/usr/{bin,sbin,lib,lib64}
for name in bin sbin lib lib64; do ln -s "usr/$name" "root/$name"; done

# With an empty status file, apt also downloads the dependencies that the host already has.
touch packages/status
apt-get install -qq --download-only --no-install-recommends -o Debug::NoLocking=1 \
  -o Dir::State::status="$PWD/packages/status" -o Dir::Cache::archives="$PWD/packages" $(cat packages.txt)
for file in packages/*.deb; do dpkg-deb --fsys-tarfile "$file" | tar -x --keep-directory-symlink -C root; done
rm -rf root/usr/share/{doc,locale,man}
cp -r files/. root
for name in passwd group; do cp "root/usr/share/base-passwd/$name.master" "root/etc/$name"; done
echo '127.0.0.1 localhost' > root/etc/hosts
tr -d - < /proc/sys/kernel/random/uuid > root/etc/machine-id

# The cloud kernel has NVMe and ext4 built in, so it needs neither modules nor an initrd.
cd packages
apt-get download -qq "$(apt-cache depends linux-image-cloud-amd64 | sed -n 's/.*Depends: //p')"
dpkg-deb --fsys-tarfile linux-image-*.deb | tar -xO --wildcards './boot/vmlinuz-*' > ../kernel
cd ..
rm -r packages
