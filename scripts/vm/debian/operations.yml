# Applied on top of stack.yml.
services:
  web:
    image: 127.0.0.1:5000/postgres:test
    entrypoint: [sh, -c, "echo routed > /tmp/index.html && exec httpd -f -p 8080 -h /tmp"]
    init: true
    x-routes: [{host: web.test, port: 8080, tls: "off"}]

volumes:
  data:
    x-backup: {target: disk, max_freeze: 2m}
