# Traefik as a reverse proxy that finds services by their labels.
#
#   swarm stack deploy -c compose/traefik/stack.yml edge
#   curl -H 'Host: whoami.example.com' http://192.0.2.1/
#
# To route to a service of another stack, attach it to the external network "proxy" and label it like whoami.

services:
  traefik:
    image: traefik:v3.7
    command:
      - --providers.swarm.endpoint=unix:///var/run/docker.sock
      - --providers.swarm.exposedByDefault=false
      - --providers.swarm.network=proxy
      - --providers.swarm.refreshSeconds=5
      - --entrypoints.web.address=:80
      - --global.checkNewVersion=false
      - --accesslog=true
    ports:
      - "80:80"
    volumes:
      # On a host without Docker this is swarm's API. It gives full control of the cluster, even with :ro.
      - /var/run/docker.sock:/var/run/docker.sock:ro
    networks: [proxy]
    deploy:
      # Only managers can list services.
      placement:
        constraints: [node.role == manager]
      update_config:
        order: start-first

  whoami:
    image: traefik/whoami:v1.11
    networks: [proxy]
    deploy:
      replicas: 2
      update_config:
        order: start-first
      # Traefik reads the labels of the service, so they go under deploy.
      labels:
        traefik.enable: "true"
        traefik.http.routers.whoami.rule: Host(`whoami.example.com`)
        traefik.http.services.whoami.loadbalancer.server.port: "80"
        # Send requests to the service's virtual IP, which follows updates sooner than Traefik's polling does.
        traefik.swarm.lbswarm: "true"

networks:
  proxy:
    name: proxy
