# rclone as a volume plugin on every node, for volumes in S3 and other object stores. Each host needs /dev/fuse.
#
#   swarm secret create rclone.conf ~/.config/rclone/rclone.conf
#   swarm stack deploy -c compose/rclone/stack.yml rclone
#
# Another stack then declares a volume as   files: {driver: rclone, driver_opts: {remote: "s3:bucket/files"}}
# An object store is no file system: do not put a database there.

services:
  plugin:
    image: rclone/rclone:1
    command: [serve, docker, --config=/run/secrets/rclone.conf, --allow-other, --forget-state]
    environment:
      # Ubuntu's AppArmor profile for fusermount3 allows only a few mount points, such as those below /mnt.
      RCLONE_BASE_DIR: "${MOUNTS:-/mnt/rclone}"
    privileged: true
    network_mode: host
    secrets: [rclone.conf]
    volumes:
      - {type: bind, source: "${SOCKETS:-/run/docker/plugins}", target: /run/docker/plugins, bind: {create_host_path: true}}
      # The host must see the plugin's mounts, at the same path.
      - type: bind
        source: "${MOUNTS:-/mnt/rclone}"
        target: "${MOUNTS:-/mnt/rclone}"
        bind: {propagation: rshared, create_host_path: true}
    deploy:
      mode: global

secrets:
  rclone.conf:
    external: true
