// The shell script with which every session begins. It starts the host's own `cairn` if that is of our release. Otherwise
// it describes the host, receives an executable, and deletes that when the agent has ended.
import { CAIRN_RELEASE } from "../../../base/version.ts";
import { AGENT, REPLY_MARK } from "./protocol.ts";

/** The script's exit codes. With NO_EXECUTABLE, the driver has sent none. */
export const BootstrapExit = { NotCopied: 125, DoesNotRun: 126, NoExecutable: 127 } as const;

/** The executable needs these besides glibc, with their packages in Debian and in RHEL. */
export const LIBRARIES: Readonly<Record<string, readonly [string, string]>> = {
  "libatomic.so.1": ["libatomic1", "libatomic"],
  "libstdc++.so.6": ["libstdc++6", "libstdc++"],
};

/** With less available memory, the copy could get a member killed. */
const MEMORY_KIB_MIN = 600_000;

/** It is one line without backslashes, so that every login shell passes it on unchanged. */
export const BOOTSTRAP: string = [
  // Neither sshd nor sudo reads the profile that would add to PATH.
  "PATH=$PATH:/usr/local/bin:/opt/cairn/bin:/usr/sbin:/sbin",
  `is_ours() { said=$("$1" version --output=json 2>&1 </dev/null); case $said in *'"${CAIRN_RELEASE}"'*) ;; *) false ;; esac; }`,
  `is_ours cairn && exec cairn member ${AGENT}`,
  'drop() { umount -l "$1" 2>/dev/null; rm -rf "$1"; }',
  // A session that was killed could not clean up.
  `for old in /run/cairn-ssh-* /var/lib/cairn-ssh-*; do pid=\${old##*-}; [ "$pid" != $$ ] && [ -d /proc/"$pid" ] || drop "$old"; done`,
  'has() { ls -L /lib*/$1 /lib/*/$1 /usr/lib*/$1 /usr/lib/*/$1 $(ldconfig -p | grep -o "/.*/$1") | grep -q .; }',
  `for library in ${Object.keys(LIBRARIES).join(" ")}; do has $library 2>/dev/null || lacks="$lacks $library"; done`,
  "echo",
  `printf '${REPLY_MARK}{"system":"%s","machine":"%s","libc":"%s","lacks":"%s"}' "$(uname -s)" "$(uname -m)" "$(getconf GNU_LIBC_VERSION 2>/dev/null)" "$lacks"`,
  "echo",
  `read -r size hash || exit ${BootstrapExit.NoExecutable}`,
  "umask 022; ulimit -c 0; folder=/run/cairn-ssh-$$",
  "trap 'drop $folder' EXIT; trap : HUP INT TERM PIPE",
  'while read -r name free _ && [ "$name" != MemAvailable: ]; do :; done </proc/meminfo',
  // A tmpfs of its own works beside a full disk and a /run with noexec, and takes no space from the member.
  `[ "\${free:-0}" -gt ${MEMORY_KIB_MIN} ] && mkdir $folder && mount -t tmpfs -o mode=755,size=$((size + 65536)) cairn $folder 2>/dev/null || { drop $folder; folder=/var/lib/cairn-ssh-$$; mkdir $folder; } || exit ${BootstrapExit.NotCopied}`,
  `head -c "$size" >$folder/cairn && chmod 755 $folder/cairn && ln -s cairn $folder/etcd || exit ${BootstrapExit.NotCopied}`,
  `[ "$(sha256sum <$folder/cairn)" = "$hash  -" ] || { echo "the copy in $folder has another hash" >&2; exit ${BootstrapExit.NotCopied}; }`,
  `is_ours $folder/cairn || { echo "$said"; echo "$said" >&2; exit ${BootstrapExit.DoesNotRun}; }`,
  `$folder/cairn member ${AGENT}`,
].join("; ");
