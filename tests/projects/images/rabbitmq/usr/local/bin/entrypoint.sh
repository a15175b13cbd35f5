#!/bin/bash
# Takes over the data directory as root, and drops privileges.
set -euo pipefail
install -d -o rabbitmq -g rabbitmq /var/lib/rabbitmq{,/mnesia} /var/log/rabbitmq
exec setpriv --reuid rabbitmq --regid rabbitmq --clear-groups "$@"
