#!/bin/sh
# Builds disk.img and an SSH key in the current folder. Keeps root/, so that only the first run downloads.
set -eu

packages=systemd-sysv,dbus,udev,kmod,docker.io,docker-cli,iproute2,iptables,busybox-static,curl,sudo
packages=$packages,openssh-server,openssh-client,initramfs-tools,linux-image-cloud-amd64
packages=$packages,docker-buildx,docker-compose,restic,apt-utils
packages=$packages,nftables,ufw,firewalld,libpam-systemd
if [ "$(cat packages 2> /dev/null)" != "$packages" ]; then
    # shellcheck disable=SC2016 # apt expands it.
    mirror=${SKEP_TEST_DEBIAN_MIRROR:-$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | head -n 1)}
    : "${mirror:?apt knows no Debian mirror; set SKEP_TEST_DEBIAN_MIRROR}"
    rm -rf packages root root.new
    # Its mounts end with it, also if it is interrupted.
    unshare --mount debootstrap --variant=minbase --include="$packages" trixie root.new "$mirror"
    # A guest that removes Docker can install it again from here.
    mkdir root.new/opt/packages
    mv root.new/var/cache/apt/archives/docker*.deb root.new/opt/packages/
    chroot root.new sh -c 'cd /opt/packages && apt-ftparchive packages . > Packages'
    echo 'deb [trusted=yes] file:/opt/packages ./' > root.new/etc/apt/sources.list
    mv root.new root
    echo "$packages" > packages
fi

[ -f key ] || ssh-keygen -q -t ed25519 -N '' -C guest -f key
install -D -m 0600 key.pub root/root/.ssh/authorized_keys
install -m 0600 key root/root/.ssh/id_ed25519
echo 'StrictHostKeyChecking no' > root/root/.ssh/config
echo 'nameserver 127.0.0.1' > root/etc/resolv.conf
echo '127.0.0.1 localhost one two three' > root/etc/hosts
rm -f root/etc/hostname root/var/cache/apt/archives/*.deb
# The address comes from ip= on the kernel's command line.
chroot root systemctl enable systemd-networkd systemd-network-generator
chroot root systemctl mask apt-daily.timer apt-daily-upgrade.timer systemd-networkd-wait-online.service
# A test starts the firewall that it needs. firewalld depends on the PAM module, which slows logins.
chroot root systemctl disable firewalld ufw
sed -i /pam_systemd/d root/etc/pam.d/common-session
chroot root sh -c 'id alice || useradd --create-home --groups docker alice'
echo 'alice ALL=(ALL) NOPASSWD: ALL' > root/etc/sudoers.d/alice

# The files of the container image: busybox, and curl for unix sockets.
mkdir -p root/opt/image/bin
cp root/usr/bin/busybox root/opt/image/bin/
chroot root/opt/image /bin/busybox --install -s /bin
chroot root sh -c 'ldd /usr/bin/curl | grep -o "/[^ ]*" | xargs cp --parents -t /opt/image /usr/bin/curl'

rm -f disk.new
mke2fs -q -t ext4 -d root disk.new 4G
mv disk.new disk.img
