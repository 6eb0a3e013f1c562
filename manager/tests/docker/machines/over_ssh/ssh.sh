#!/bin/bash
# The laptop's ssh, which notes its arguments. With $CUTS, it loses the first connections of each distinct command:
# before the command starts, when it has started, and when it has ended or is well under way.

folder=$(dirname "$0")
echo "$*" >> "$folder/arguments"
ssh=(/usr/bin/ssh -F none -o BatchMode=yes -i "$folder/user" -o "UserKnownHostsFile=$folder/known" "$@")
[ -n "${CUTS:-}" ] || exec "${ssh[@]}"

uses=$CUTS/$(cksum <<< "$*" | tr ' ' -)
echo >> "$uses"
case $(wc --lines < "$uses"),$* in
  1,*) exit 255 ;;
  # The filters below would hold back the prompt of sudo, which ends no line.
  *'-l ann '*) exec "${ssh[@]}" ;;
  2,*) pass=(sed --unbuffered '/^skep \(script\|dial-stdio\) 1/q') ;;
  3,*dial-stdio*) pass=(dd bs=1 count=700 status=none) ;;
  4,*dial-stdio*) pass=(dd bs=1 count=4000 status=none) ;;
  3,*) pass=(sed --unbuffered '/^skep script exit/Q') ;;
  *) exec "${ssh[@]}" ;;
esac
exec 4<&0
exec 3< <(exec "${ssh[@]}" <&4)
"${pass[@]}" <&3
kill $! 2> /dev/null
exit 255
