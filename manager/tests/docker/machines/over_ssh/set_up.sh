# shellcheck shell=bash
# Gives a test host what a real machine has of its own: folders to install into, users, and sshd. $1 is the test's folder.
set -euo pipefail

mkdir -p own/{usr/local/bin,var/cache,var/backups,var/tmp} /run/sshd /run/systemd/system
# The client may be in one of the folders that the mounts hide.
install "$(command -v docker)" own/usr/local/bin/
cp --archive --dereference /etc/resolv.conf own/
cp --archive /etc own/
cp --remove-destination own/resolv.conf own/etc/
for folder in etc usr/local var/cache var/backups var/tmp; do mount --bind "own/$folder" "/$folder"; done
install "$1/systemctl" /usr/local/bin/

# Both have the password "open sesame", and only ann may use sudo.
for user in ann bob; do
  useradd --no-log-init --home-dir / "$user" 2> /dev/null
  echo "$user:open sesame" | chpasswd
done
echo 'ann ALL=(ALL) ALL' > /etc/sudoers.d/ann
echo "127.0.0.1 $(hostname)" >> /etc/hosts

"$(command -v sshd)" -f /dev/null -E /var/lib/sshd.log -h "$1/host" -o "AuthorizedKeysFile=$1/user.pub" \
  -o StrictModes=no -o UsePAM=yes -o KexAlgorithms=curve25519-sha256
