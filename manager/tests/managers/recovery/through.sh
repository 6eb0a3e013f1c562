#!/bin/sh
# Starts $PROGRAM by way of $THROUGH, a command such as "setpriv --clear-groups".
exec $THROUGH "$PROGRAM" "$@"
