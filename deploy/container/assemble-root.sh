#!/bin/sh
# Assembles the root file system of the distroless images, except for the program. Requires the Debian packages
# ca-certificates and tzdata. Usage: assemble-root.sh FOLDER
set -eu
root=$1

install -d -m 0755 "$root/bin" "$root/etc/ssl/certs" "$root/usr/share" "$root/var/lib"
install -d -m 1777 "$root/tmp"
# Public CA certificates, for single sign-on, buckets, webhooks, mail and the model hub.
install -m 0644 /etc/ssl/certs/ca-certificates.crt "$root/etc/ssl/certs/"
# Time zone data, for the `timezone` setting in mappings.
cp -R /usr/share/zoneinfo "$root/usr/share/"
# The audit log records the name of the Unix user that ran a command.
echo 'tributary:x:65532:65532::/var/lib/tributary:/sbin/nologin' > "$root/etc/passwd"
echo 'tributary:x:65532:' > "$root/etc/group"
# A statically linked program has only two of glibc's name lookup services, `files` and `dns`.
printf 'passwd: files\ngroup: files\nhosts: files dns\n' > "$root/etc/nsswitch.conf"
chmod -R a+rX "$root"
