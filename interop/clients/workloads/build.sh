# Makes the layers of the images that Kubernetes' conformance tests run, each a NAME.tar, from Debian's packages. The
# packages are only unpacked, because some would start a daemon.
set -eu
rm -rf debs debian layers ./*.tar
mkdir -p debs/partial debian
apt-get install -y -qq --download-only --no-install-recommends -o Dir::State::status=/dev/null \
  -o "Dir::Cache::archives=$PWD/debs" $(cat packages.txt)
for file in debs/*.deb; do dpkg --extract "$file" debian; done

# Usage: layer NAME FILE..., which copies these files of Debian with the libraries that they need.
layer() {
  local root=layers/$1 loader libraries real
  shift
  loader=$(cd debian && echo lib/*/ld-linux*)
  mkdir -p "$root"
  for file in "$@"; do
    libraries=$(chroot debian "/$loader" --list "$file" | grep -o '/[^ ]*')
    for path in $file $libraries; do
      mkdir -p "$root$(dirname "$path")"
      # A link may be absolute, so it is resolved inside Debian's tree.
      real=$(chroot debian /bin/busybox realpath "$path")
      cp "debian$real" "$root$path"
    done
  done
}

layer busybox /bin/busybox
(
  cd layers/busybox
  applets=$(chroot . /bin/busybox --list)
  for applet in $applets; do [ -e "bin/$applet" ] || ln -s busybox "bin/$applet"; done
  mkdir -p etc root home usr/bin var/log var/tmp run
  ln -s ../../bin/busybox usr/bin/env
  ln -s ../run var/run
  mkdir -m 1777 tmp
  printf '%s\n' root:x:0:0:root:/root:/bin/sh nobody:x:65534:65534:nobody:/home:/bin/false > etc/passwd
  printf '%s\n' root:x:0: nogroup:x:65534: > etc/group
)

# The shell of Debian's BusyBox drops variables with names such as data-1, which four tests expect a container to get.
layer bash /bin/bash
ln -s bash layers/bash/bin/sh

layer tools /bin/{bash,nc.openbsd,ss} /usr/bin/{curl,dig,nslookup,getent}
(
  cd layers/tools
  mkdir -p etc uploads
  # /usr/bin comes before BusyBox's /bin in the PATH.
  ln -s /bin/nc.openbsd usr/bin/nc
  { cat ../busybox/etc/passwd; echo user-defined-in-image:x:1000:1000::/home:/bin/sh; } > etc/passwd
  { cat ../busybox/etc/group; printf '%s\n' user-defined-in-image:x:1000: group-defined-in-image:x:50000:user-defined-in-image; } > etc/group
  ln -s agnhost agnhost-2
  echo '{"image": "nautilus.jpg"}' > data.json
  openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -days 3650 -keyout localhost.key -out localhost.crt 2> /dev/null
)

layer nginx /usr/sbin/nginx
mkdir -p layers/nginx/{etc/nginx,var/{lib,log}/nginx,usr/share/nginx/html}
cp nginx.conf layers/nginx/etc/nginx
echo "Welcome to nginx!" > layers/nginx/usr/share/nginx/html/index.html

layer httpd /usr/sbin/apache2 /usr/lib/apache2/modules/mod_{mpm_prefork,authz_core,dir}.so
mkdir -p layers/httpd/{etc/apache2,usr/local/apache2/htdocs}
cp apache2.conf layers/httpd/etc/apache2
echo "<html><body><h1>It works!</h1></body></html>" > layers/httpd/usr/local/apache2/htdocs/index.html

for root in layers/*; do tar -cf "${root#layers/}.tar" --mode=a+rX -C "$root" .; done
rm -rf debs debian layers
