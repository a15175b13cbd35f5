services:
  web:
    image: node-programs:1
    command: [/app/web.js]
    environment: {REVISION: "${REVISION}"}
    stop_grace_period: 60s
    deploy:
      replicas: 2
      x-readiness: {test: "tcp://:8080", interval: 1s}
    x-routes:
      - host: wiki.test
        port: 8080
        tls: internal
        forward_auth: http://auth:4180/
        forward_auth_headers: [X-Auth-Request-User, X-Auth-Request-Groups]
      - host: wiki.test
        path: /api
        port: 8080
        tls: internal
        forward_auth: http://auth:4180/oauth2/auth
        forward_auth_headers: [X-Auth-Request-User, X-Auth-Request-Groups]
  auth:
    image: oauth2-proxy:1
    command:
      - --http-address=0.0.0.0:4180
      - --reverse-proxy
      - --upstream=static://202
      - --set-xauthrequest
      - --skip-provider-button
      - --provider=oidc
      - --oidc-issuer-url=http://${OUTSIDE}:9000
      - --client-id=wiki
      - --client-secret=test-only
      - --code-challenge-method=S256
      - --email-domain=wiki.test
      - --cookie-secret=test-only-0123456789abcdef-01234
      - --cookie-refresh=3s
    environment: {REVISION: "${REVISION}"}
    stop_grace_period: 60s
    deploy:
      replicas: 2
      x-readiness: {test: "http://:4180/ping", interval: 1s}
    x-routes: [{host: wiki.test, path: /oauth2, port: 4180, tls: internal}]
