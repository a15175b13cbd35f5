# Three services that find each other by name. Runs as it is wherever busybox and redis images can be
# pulled; `make demo` loads locally built images with the same names.
#
#   swarm stack deploy -c compose/demo.yml demo
#
# web     listens on port 8080 of every host; each request queries the store
# worker  does a job every second and counts it in the store
# store   keeps the counts in a volume

services:
  web:
    image: busybox:1
    ports:
      - "8080:8080"
    command:
      - sh
      - -c
      - |
        mkdir -p /www/cgi-bin
        cat > /www/cgi-bin/index.cgi <<'PAGE'
        #!/bin/sh
        response=$$(printf 'INCR visits\r\nGET jobs\r\nQUIT\r\n' | nc -w 2 store 6379 | tr -d '\r')
        visits=$$(echo "$$response" | sed -n '1s/^://p')
        jobs=$$(echo "$$response" | sed -n 3p)
        printf 'Content-Type: text/html\r\n\r\n'
        cat <<HTML
        <!doctype html><title>swarm demo</title>
        <h1>$${visits:-The store is not responding}</h1>
        <p>pages were requested; this one was served by container $$(hostname).
        <p>The workers have done $${jobs:-no} jobs.
        HTML
        PAGE
        chmod +x /www/cgi-bin/index.cgi
        exec httpd -f -p 8080 -h /www
    deploy:
      replicas: 3
      update_config:
        parallelism: 1
        order: start-first

  worker:
    image: busybox:1
    command:
      - sh
      - -c
      - |
        trap 'exit 0' TERM
        while true; do
          if job=$$(printf 'INCR jobs\r\nQUIT\r\n' | nc -w 2 store 6379 | sed -n '1s/^:\([0-9]*\).*/\1/p') && [ -n "$$job" ]; then
            echo "job $$job done"
          else
            echo "the store is not responding" >&2
          fi
          sleep 1 & wait
        done
    deploy:
      replicas: 2

  store:
    image: redis:7-alpine
    command: ["redis-server", "--protected-mode", "no", "--save", "5", "1", "--dir", "/data"]
    volumes:
      - counts:/data
    deploy:
      replicas: 1

volumes:
  counts: {}
