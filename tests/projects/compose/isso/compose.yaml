services:
  traefik:
    image: projects/traefik:1
    restart: unless-stopped
    command:
      - --providers.docker.exposedByDefault=false
      - --entryPoints.web.address=:80
      - --global.checkNewVersion=false
    ports:
      - "8084:80"
    environment:
      RELEASE: ${RELEASE:-1}
    volumes:
      - /var/run/docker.sock:/var/run/docker.sock:ro

  comments:
    image: projects/isso:1
    restart: unless-stopped
    environment:
      ISSO_SETTINGS: /config/isso.cfg
      RELEASE: ${RELEASE:-1}
    labels:
      traefik.enable: "true"
      traefik.http.routers.comments.rule: Host(`comments.test`)
    volumes:
      - ./isso.cfg:/config/isso.cfg:ro
      - ./db:/db
