#!/usr/bin/env bash
# Sets up what the guides expect around the servers, and runs a command on the reader's computer.
# usage: tests/guides/world.sh DIRECTORY COMMAND...
# It needs network, mount, UTS and PID namespaces of its own, as scripts/vm-debian.sh gives it. The network has no uplink.
# Docker Hub, Let's Encrypt and S3 are local servers under those names, with a certificate that all machines trust.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
top=${here%/tests/guides}
export WORLD=$1 HOME=$1/home PATH=$1/package/usr/bin:$PATH:$top/target/tools
shift
gateway=192.0.2.254
cd "$WORLD"
mkdir home logs registry s3
# A stack's history shows the reader's host name and the project's commit.
hostname laptop
export GIT_CEILING_DIRECTORIES=$WORLD

serve() { "${@:2}" > "logs/$1" 2>&1 < /dev/null & }
request() { curl -fsS --retry 60 --retry-delay 1 --retry-all-errors "$@" 2>> logs/curl; }
replace() { cat > "${1##*/}"; mount --bind "${1##*/}" "$1"; }

ip link add lan address 02:00:00:00:00:fe up type bridge
ip address add $gateway/24 dev lan
serve dns pebble-challtestsrv -http01= -https01= -tlsalpn01= -defaultIPv6= -defaultIPv4=$gateway -dns01=$gateway:53
replace /etc/resolv.conf <<< "nameserver $gateway"
replace /etc/ssl/certs/ca-certificates.crt < ca.crt
for host in 1 2 3; do request -d "{\"host\": \"host$host\", \"addresses\": [\"192.0.2.$host\"]}" localhost:8055/add-a; done

echo "host*,old-host $(cat key.pub)" > known_hosts
replace /etc/ssh/ssh_config <<END
IdentityFile $WORLD/key
UserKnownHostsFile $WORLD/known_hosts
END

openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=servers -CA ca.crt -CAkey ca.key \
    -addext basicConstraints=CA:FALSE -keyout tls.key -out tls.crt \
    -addext 'subjectAltName=DNS:*.docker.io,DNS:acme-v02.api.letsencrypt.org,DNS:*.example.com,DNS:hooks.slack.com' 2> logs/openssl
cp "$here/nginx.conf" .
serve nginx nginx -p "$WORLD" -e stderr -c nginx.conf

echo '{"pebble": {"listenAddress": ":14000", "managementListenAddress": ":15000", "httpPort": 80, "tlsPort": 443,
    "certificate": "tls.crt", "privateKey": "tls.key", "certificateValidityPeriod": 7776000}}' > pebble.json
serve acme env PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 pebble -dnsserver $gateway:53 -config pebble.json
request https://acme-v02.api.letsencrypt.org:15000/roots/0 >> ca-certificates.crt

echo '{"identities": [{"name": "reader", "credentials": [{"accessKey": "YOUR_KEY_ID", "secretKey": "YOUR_SECRET_KEY"}],
    "actions": ["Admin", "Read", "Write", "List"]}]}' > s3.json
serve s3 weed server -dir=s3 -ip=127.0.0.1 -s3 -s3.config=s3.json -master.telemetry=false -master.volumeSizeLimitMB=256 -volume.max=100

echo '{version: 0.1, storage: {filesystem: {rootdirectory: registry}}, http: {addr: "127.0.0.1:5000", relativeurls: true}}' > registry.yml
serve registry docker-registry serve registry.yml

# With chroot isolation, a build needs no cgroup and no bridge.
export CONTAINERS_STORAGE_CONF=$WORLD/storage.conf BUILDAH_ISOLATION=chroot
printf '[storage]\ndriver = "overlay"\ngraphroot = "%s/builder"\nrunroot = "/run/builder"\n' "$WORLD" > storage.conf
"$top/scripts/demo-images.sh" shop .
"$top/scripts/demo-images.sh" restic restic.tar
# In place of Alpine's package manager, the image has the programs that compose/floating-address installs.
mkdir bin
cp /bin/true bin/apk
PATH=$PATH:$WORLD/bin "$top/scripts/demo-images.sh" programs alpine:3.23 '--cmd=["sh"]' 'apk keepalived' alpine.tar
for image in library/python:3-slim library/alpine:3.23 restic/restic:0.18.1; do
    name=${image#*/}
    buildah push -q "$(buildah pull -q "docker-archive:${name%:*}.tar")" "docker://docker.io/$image"
done
# This substitute has the official image's layout and tools, which the verification of a backup needs.
postgres=$(buildah from scratch)
buildah add -q "$postgres" "$top/target/tools/projects/postgres17.tar" /
buildah config --entrypoint '["entrypoint.sh"]' --cmd postgres --env PG_MAJOR=17 --env PGDATA=/var/lib/postgresql/data \
    --env PATH=/usr/local/bin:/usr/sbin:/usr/bin --volume /var/lib/postgresql/data --stop-signal SIGINT "$postgres"
buildah commit -q --rm --disable-compression=false "$postgres" docker://docker.io/library/postgres:17 > /dev/null
buildah rmi --all > /dev/null

request --aws-sigv4 aws:amz:us-east-1:s3 -u YOUR_KEY_ID:YOUR_SECRET_KEY -H "x-amz-content-sha256: $(sha256sum < /dev/null | cut -c 1-64)" \
    -X PUT https://s3.example.com/shop-backups

# The reader has a clone in ~/swarm, and the client of a release that is published on files.example.com.
dpkg-deb -x release/*.deb package
export SWARM_RELEASE_URL=https://files.example.com/release
mkdir home/swarm
cp -r "$top/compose" home/swarm/
cd
"$@"
