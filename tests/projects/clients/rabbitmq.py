import base64
import time

from harness.process import check
from harness.project import Project

QUEUE = "/api/queues/%2F/orders"


class RabbitMQ(Project):
    """A record is a persistent message in a durable queue. Reading requeues it."""

    name = "rabbitmq"
    port = 8083
    images = ("rabbitmq",)
    servers = ("broker",)
    volumes = ("data",)
    headers = {"Authorization": f"Basic {base64.b64encode(b'shop:example').decode()}"}
    ready_path = "/api/vhosts/%2F"

    def initialize(self, host: str) -> None:
        self.request_json(host, "PUT", QUEUE, {"durable": True})
        # RabbitMQ's schema database buffers its log for up to 2 s, so an earlier kill loses the queue.
        time.sleep(3)

    def write(self, host: str, record: str) -> None:
        message = {
            "routing_key": "orders",
            "properties": {"delivery_mode": 2},
            "payload": record,
            "payload_encoding": "string",
        }
        response = self.request_json(host, "POST", "/api/exchanges/%2F/amq.default/publish", message)
        check(response["routed"], f"{record} reached no queue")

    def read(self, host: str) -> list[str]:
        query = {"count": 10_000, "ackmode": "ack_requeue_true", "encoding": "auto"}
        return [message["payload"] for message in self.request_json(host, "POST", f"{QUEUE}/get", query)]
