# A private registry behind an HTTPS route with a password.
#
#   export REGISTRY_HOST=registry.example.com    # must resolve to your nodes
#   export REGISTRY_USERS=$(htpasswd -nB ci)
#   swarm stack deploy -c compose/registry/stack.yml registry
#
# Then `docker login` and `docker push` as usual, and deploy with --with-registry-auth. The registry's own image must not
# be in it: a node could not start the registry that it needs for that.

services:
  registry:
    image: registry:3
    environment:
      REGISTRY_HTTP_RELATIVEURLS: "true"
      REGISTRY_STORAGE_DELETE_ENABLED: "true"
      OTEL_TRACES_EXPORTER: none
    volumes:
      - images:/var/lib/registry
    x-routes:
      - {host: "${REGISTRY_HOST:?}", port: 5000, basic_auth: users}
    # The route checks the password, so no other service may connect directly.
    x-policy: {allow: []}
    deploy:
      x-readiness: {test: "http://:5000/", interval: 2s}

volumes:
  images: {}

secrets:
  users:
    environment: REGISTRY_USERS
