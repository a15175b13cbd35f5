"""Testcontainers against the engine at DOCKER_HOST. The argument is an image with busybox."""

import sys
import urllib.request

from testcontainers.core.container import DockerContainer
from testcontainers.core.network import Network
from testcontainers.core.wait_strategies import LogMessageWaitStrategy

image = sys.argv[1]
# httpd returns once it listens.
SERVE = ["sh", "-c", "mkdir /site; echo $GREETING > /site/index.html; httpd -p 8080 -h /site; echo ready; sleep 1000"]

with Network() as network:
    server = DockerContainer(image).with_command(SERVE).with_env("GREETING", "hello").with_exposed_ports(8080)
    server.with_network(network).with_network_aliases("web").waiting_for(LogMessageWaitStrategy("ready"))
    with server, DockerContainer(image).with_command("sleep 1000").with_network(network) as client:
        url = f"http://{server.get_container_host_ip()}:{server.get_exposed_port(8080)}/"
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        assert direct.open(url, timeout=40).read() == b"hello\n"
        fetched = client.exec("wget -q -O- http://web:8080/")
        assert (fetched.exit_code, fetched.output) == (0, b"hello\n"), fetched
        assert client.exec(["sh", "-c", "exit 3"]).exit_code == 3
        assert server.get_logs() == (b"ready\n", b"")
