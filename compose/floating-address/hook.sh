#!/bin/sh
# Runs on the node that has taken $ADDRESS. On a LAN there is nothing to do. A cloud ignores ARP, so tell its API here.
# For example, with a Hetzner floating IP, and a secret that gives the service the variable TOKEN:
#
#   case $(hostname) in host1) server=101 ;; host2) server=102 ;; host3) server=103 ;; esac
#   curl -fsS -o /dev/null -H "Authorization: Bearer $TOKEN" --json "{\"server\": $server}" \
#       https://api.hetzner.cloud/v1/floating_ips/4711/actions/assign
echo "$ADDRESS is on $(hostname) now"
