# An MQTT broker on an edge node. It takes messages from devices while the node is cut off, also after a crash or a
# reboot, and forwards them to a central broker when the link is back.
#
#   swarm node update --label-add site=edge NODE
#   swarm stack deploy -c compose/edge/stack.yml mqtt
#
# Devices publish to sensors/... on port 1883 of the edge node, with QoS 1. Neither broker asks for a password: add
# `password_file` before you use this on a network that you do not trust.

services:
  edge:
    image: eclipse-mosquitto:2
    configs:
      - {source: edge, target: /mosquitto/config/mosquitto.conf}
    volumes:
      - queue:/mosquitto/data
    ports:
      - {target: 1883, published: 1883, mode: host}
    deploy:
      mode: global
      x-autonomous: true
      placement:
        constraints: [node.labels.site == edge]

  # Other services of the stack subscribe at hub:1883.
  hub:
    image: eclipse-mosquitto:2
    configs:
      - {source: hub, target: /mosquitto/config/mosquitto.conf}
    volumes:
      - messages:/mosquitto/data
    deploy:
      placement:
        constraints: [node.role == manager]

volumes:
  queue: {}
  messages: {}

configs:
  edge:
    content: |
      listener 1883
      allow_anonymous true
      persistence true
      persistence_location /mosquitto/data/
      # Write the queue to disk every second.
      autosave_interval 1
      max_queued_messages 100000

      connection hub
      address hub:1883
      topic sensors/# out 1
      # The queue is saved under this name, which by default includes the container's host name.
      local_clientid to-hub
      keepalive_interval 10
      restart_timeout 5
  hub:
    content: |
      listener 1883
      allow_anonymous true
      persistence true
      persistence_location /mosquitto/data/
