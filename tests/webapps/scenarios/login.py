"""forward_auth with oauth2-proxy and an OpenID provider."""

import re
from urllib.parse import urljoin

from harness.client import Client, Load, Response
from harness.cluster import NODES, OUTSIDE, Cluster
from harness.images import NODE_PROGRAMS, OAUTH2_PROXY
from harness.process import NODE, SCRIPTS, check, check_equal, wait_for
from harness.update import rolling_update

URL = "https://wiki.test"
ISSUER = f"http://{OUTSIDE}:9000"
# The user has no groups, so oauth2-proxy's response has no header that would replace the second.
FORGED = {"X-Auth-Request-User": "admin", "X-Auth-Request-Groups": "admin", "X_Auth_Request_User": "admin"}


def log_in(browser: Client, url: str) -> Response:
    page = browser.follow(browser.request(url))
    for form in ("prompt=login&login=alice&password=any", "prompt=consent"):
        action = urljoin(page.url, re.findall(r'action="([^"]+)"', page.expect(200).text)[0])
        page = browser.follow(browser.request(action, {"Content-Type": "application/x-www-form-urlencoded"}, form))
    return page


def check_user(response: Response) -> None:
    identity = {name: value for name, value in response.json()["headers"].items() if "auth" in name}
    check_equal("identity headers", identity, {"x-auth-request-user": "alice"})


def check_rejected(client: Client) -> None:
    location = client.request(f"{URL}/anonymous", FORGED).expect(302).headers["Location"]
    check(location.startswith(ISSUER), f"redirected to {location}")
    client.request(f"{URL}/api/anonymous", FORGED, "text").expect(401)


def check_unavailable(cluster: Cluster, clients: list[Client]) -> None:
    wait_for("oauth2-proxy to stop", lambda: len(cluster.api("/containers/json")) == 2)
    for client in clients:
        for path in ("/unavailable", "/api/unavailable"):
            for _ in NODES:
                client.request(URL + path, FORGED).expect(503)


def test(cluster: Cluster) -> str:
    cluster.start("oidc", NODE, SCRIPTS / "oidc.mjs", ISSUER, f"{URL}/oauth2/callback")
    cluster.upload(NODE_PROGRAMS)
    cluster.upload(OAUTH2_PROXY)
    wait_for("the provider", lambda: Client().accepts(ISSUER))
    cluster.deploy("login")
    browser, anonymous = Client(cluster.route_ca()), Client(cluster.route_ca())
    for _ in NODES:
        check_rejected(anonymous)
    page = log_in(browser, f"{URL}/page?id=7")
    check_user(page)
    check_equal("page after the login", page.json()["url"], "/page?id=7")

    def use_session() -> None:
        check_user(browser.request(f"{URL}/member", FORGED))

    cookies = browser.cookie_values()
    with Load(
        use_session,
        lambda: check_user(browser.request(f"{URL}/api/member", FORGED, "text")),
        lambda: check_rejected(anonymous),
    ) as load:
        stops = rolling_update(cluster, "login")
    check_equal("revision", browser.request(f"{URL}/member").json()["revision"], "2")
    check(browser.cookie_values() != cookies, "the refreshed session cookie did not reach the client")

    cluster.swarm("service", "scale", "login_auth=0")
    check_unavailable(cluster, [browser, anonymous])
    cluster.swarm("service", "scale", "login_auth=2")
    for _ in NODES:
        use_session()
    cluster.swarm("service", "rm", "login_auth")
    check_unavailable(cluster, [browser, anonymous])

    log = cluster.swarm("service", "logs", "--raw", "login_web")
    expected = {"GET /page?id=7", "GET /member", "POST /api/member"}
    check_equal("requests that reached the application", set(log.splitlines()), expected)
    return f"0 of {load.calls} requests had a wrong result; {stops}"
