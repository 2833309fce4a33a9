#!/bin/sh
# Writes into a folder what the images without a distribution need beside their program. Needs Debian's packages
# ca-certificates and tzdata. Usage: assemble-root.sh FOLDER
set -eu
root=$1

install -d -m 0755 "$root/bin" "$root/etc/ssl/certs" "$root/usr/share" "$root/var/lib"
install -d -m 1777 "$root/tmp"
# Public authorities, for sign-in, buckets, web hooks, mail and the model hub.
install -m 0644 /etc/ssl/certs/ca-certificates.crt "$root/etc/ssl/certs/"
# For `timezone` of a node's mappings.
cp -R /usr/share/zoneinfo "$root/usr/share/"
# The audit record names the account that ran a command.
echo 'tributary:x:65532:65532::/var/lib/tributary:/sbin/nologin' > "$root/etc/passwd"
echo 'tributary:x:65532:' > "$root/etc/group"
# A statically linked program has only these two of glibc's lookup services.
printf 'passwd: files\ngroup: files\nhosts: files dns\n' > "$root/etc/nsswitch.conf"
chmod -R a+rX "$root"
