#!/bin/bash
# Boots Debian with systemd in QEMU, twice, and has guest.sh install and use the Debian packages there.
#
# Usage, as root: boot.sh PACKAGES-FOLDER CACHE-FOLDER, in an empty folder. Needs debootstrap, mke2fs and
# qemu-system-x86_64. The cache keeps the Debian root. The machine is emulated, and has no network device.
set -euo pipefail
umask 022
packages=$1 debian=$2/debian-bookworm here=$(dirname "$0")

if [ ! -e "$debian/complete" ]; then
  rm -rf --one-file-system "$debian"
  # A minimal system, so that a program that the packages use without depending on it is missing.
  debootstrap --variant=minbase --include=systemd-sysv,dbus,sudo,ca-certificates,tzdata,linux-image-cloud-amd64 \
    bookworm "$debian" > debootstrap.log || { tail debootstrap.log; exit 1; }
  rm -f "$debian"/var/cache/apt/archives/*.deb "$debian"/var/lib/apt/lists/*_*
  touch "$debian/complete"
fi

cp -a "$debian" root
mkdir root/test
cp "$here/pages.sh" "$here/walk.sh" "$here/guest.sh" "$packages"/*.deb root/test
echo "127.0.0.1 localhost guest aggregator.example.gov" > root/etc/hosts
echo guest > root/etc/hostname
chroot root useradd --groups sudo,systemd-journal --shell /bin/bash admin
chroot root install -d -m 0700 -o admin /home/admin
echo "admin ALL=(ALL) NOPASSWD: ALL" > root/etc/sudoers.d/admin
cat > root/etc/systemd/system/guest.service <<'UNIT'
[Unit]
SuccessAction=reboot
FailureAction=poweroff
After=multi-user.target

[Service]
Type=oneshot
User=admin
WorkingDirectory=~
ExecStart=/bin/bash /test/guest.sh
ExecStopPost=+/bin/sh -c '[ $SERVICE_RESULT = success ] || journalctl --no-pager -n 80 -u aggregator -u "agency-node*"'
StandardOutput=file:/dev/ttyS1
StandardError=inherit
UNIT
ln -s ../guest.service root/etc/systemd/system/multi-user.target.wants/
mke2fs -q -t ext4 -d root disk.img 4G
rm -rf --one-file-system root

for boot in 1 2; do
  # With -no-reboot, QEMU exits once the machine has shut down for its reboot.
  timeout 2400 qemu-system-x86_64 -accel tcg -cpu max -m 3G -nodefaults -display none -no-reboot \
    -kernel "$debian"/boot/vmlinuz-* -initrd "$debian"/boot/initrd.img-* \
    -append "root=/dev/vda rw console=ttyS0 panic=-1 mitigations=off" \
    -drive file=disk.img,format=raw,if=virtio,cache=unsafe -device virtio-rng-pci \
    -serial file:console-$boot.log -serial file:boot-$boot.log || true
  cat boot-$boot.log
  if ! grep -q '^ANSWERED' boot-$boot.log || grep -q 'Power down' console-$boot.log; then
    tail -n 30 console-$boot.log
    exit 1
  fi
done
grep -q '^COMPLETE' boot-2.log
