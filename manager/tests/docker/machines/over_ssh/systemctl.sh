#!/bin/sh
# Stands in for systemd, and runs only skepd.

is_active() { [ -e /run/skepd.pid ] && kill -0 "$(cat /run/skepd.pid)" 2> /dev/null; }

start() {
  if ! is_active; then
    SKEP_ENGINE=auto setsid skepd >> /var/lib/skepd.log 2>&1 < /dev/null &
    echo $! > /run/skepd.pid
  fi
  until skep status > /dev/null 2>&1; do
    is_active || exit 1
    sleep 0.1
  done
}

case $* in
  daemon-reload | 'enable skepd' | try-restart*) ;;
  '--quiet is-active skepd') is_active ;;
  'show --value --property=MainPID skepd.service') cat /run/skepd.pid ;;
  'start skepd') start ;;
  'restart skepd')
    if is_active; then kill "$(cat /run/skepd.pid)"; fi
    while is_active; do sleep 0.1; done
    start
    ;;
  *) exit 1 ;;
esac
