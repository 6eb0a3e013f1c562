#!/bin/sh
# Builds released.deb in the current folder, from the programs of a release and the deploy/ folder of its commit.
# Arguments: the repository, and the folder of the release, which is named after the commit.
set -eu

git -C "$1" archive "$(basename "$2")" deploy | tar -x
mkdir -p tree/DEBIAN tree/usr/bin tree/usr/lib/systemd/system
for program in skepd skep; do
    xz -dc "$2/$program-x86_64-linux.xz" > "tree/usr/bin/$program"
    chmod 0755 "tree/usr/bin/$program"
done
for unit in deploy/systemd/*.service; do
    sed s,/usr/local/bin/,/usr/bin/, "$unit" > "tree/usr/lib/systemd/system/$(basename "$unit")"
done
for unit in skepd skep-dashboard; do
    install -D -m 0600 "deploy/systemd/$unit.default" "tree/etc/default/$unit"
    echo "/etc/default/$unit" >> tree/DEBIAN/conffiles
done
find deploy/systemd -name '*.socket' -exec cp {} tree/usr/lib/systemd/system/ \;
install -m 0755 deploy/debian/* tree/DEBIAN/
cat > tree/DEBIAN/control << END
Package: skep
Version: $(tree/usr/bin/skepd --version | cut -d ' ' -f 2)
Architecture: amd64
Maintainer: Skep <skep@skep.invalid>
Description: a released version
END
dpkg-deb -Znone --build tree released.deb
