"""A standalone Next.js build, which listens only on the address of $HOSTNAME."""

import re
import signal

from harness.client import Client, Load
from harness.cluster import Cluster
from harness.images import NEXTJS
from harness.process import check, check_equal
from harness.update import rolling_update

URL = "https://next.test"


def test(cluster: Cluster) -> str:
    cluster.upload(NEXTJS)
    cluster.deploy("nextjs")
    client = Client(cluster.route_ca())
    check("0.0.0.0" not in cluster.swarm("service", "logs", "nextjs_web"), "Next.js listens on all addresses")
    served = set()

    def page() -> str:
        html = client.request(URL).expect(200).text
        check(html.endswith("</html>"), f"the page is cut off: {html[-100:]}")
        return html

    def post() -> None:
        reply = client.request(f"{URL}/api/task", body="order").json()
        check_equal("request body", reply["body"], "order")
        served.add((reply["revision"], reply["task"]))

    check("<h1>Revision 1</h1>" in page(), "the page does not show revision 1")
    script = re.findall(r'src="(/_next/static/[^"]+)"', page())[0]
    for _ in range(6):
        post()
    with Load(page, post, lambda: client.request(URL + script).expect(200)) as load:
        # After a graceful shutdown, Next.js exits with 128 plus the signal's number.
        stops = rolling_update(cluster, "nextjs", exit_code=128 + signal.SIGTERM)
    check("<h1>Revision 2</h1>" in page(), "the page does not show revision 2")
    check_equal("revisions of the tasks that served", sorted(revision for revision, _ in served), ["1", "1", "2", "2"])
    return f"0 of {load.calls} requests failed; {stops}"
