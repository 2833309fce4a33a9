#!/bin/sh
# Assembles the root file system of the distroless images, except for the program. Requires the Debian packages
# ca-certificates and tzdata, Python and cargo. Usage, in the root of the repository: assemble-root.sh FOLDER
set -eu
root=$1

install -d -m 0755 "$root/bin" "$root/etc/ssl/certs" "$root/home" "$root/usr/share" "$root/var/lib"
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
# The licences of the program, of the system libraries that it links statically, and of the files above.
install -D -m 0644 LICENSE "$root/usr/share/doc/tributary/copyright"
python3 python/build/tributary_notices.py >> "$root/usr/share/doc/tributary/copyright"
for package in libc6 libgcc-s1 ca-certificates tzdata; do
  install -D -m 0644 "/usr/share/doc/$package/copyright" "$root/usr/share/doc/$package/copyright"
done
cp -R /usr/share/common-licenses "$root/usr/share/"
chmod -R a+rX "$root"
