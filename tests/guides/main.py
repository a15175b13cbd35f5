"""Follows the newcomer's guides on virtual machines, and causes each failure that the recovery page describes.

Run it with `make test-vm-cluster`. After each recovery, the shop must serve its one order over HTTPS.
"""

import argparse
import json
import sys
from pathlib import Path

from pipelines import deploy_from_both
from reader import RESTIC, Failure, Reader

SERVER = Path(__file__).resolve().with_name("server.sh")
ORDERS = "curl -sS --max-time 20 https://shop.example.com/orders"


def point_dns_at(reader: Reader, address: str, name: str = "shop.example.com") -> None:
    record = json.dumps({"host": name, "addresses": [address]})
    reader.run(f"curl -fsS -d '{record}' localhost:8055/clear-a localhost:8055/add-a")


def check_orders(reader: Reader) -> None:
    if (page := reader.run(ORDERS)) != "Orders: 1\n":
        raise Failure(f"the shop has lost its data: {page}")


def one_server(reader: Reader) -> None:
    reader.run(f"{SERVER} create host1")
    point_dns_at(reader, "192.0.2.1")
    reader.follow("quickstart", "Set up the server", "Turn on backups and alerts", "Describe the application", "Deploy")
    reader.wait_for("swarm backup ls", "shop_data .* ago .* ago +ok", seconds=900)
    reader.follow("quickstart", "See that it is safe", "Deploy a change", "Take a mistake back")


def checklist(reader: Reader) -> None:
    reader.follow("production", "1. Restore a backup once", "2. Make sure that you hear of an outage")
    reader.follow("production", "3. Plan for updates")


def daily_work(reader: Reader) -> None:
    reader.follow("deploy", "Dry runs", "Rolling back")
    reader.follow("volumes", "Running a database")
    reader.follow("monitoring", "Top")
    point_dns_at(reader, "192.0.2.1", "swarm.example.com")
    deploy_from_both(reader)


def damaged_data(reader: Reader) -> None:
    reader.run("swarm compose exec db psql -U shop -c 'delete from orders'")
    reader.follow("recovery", "Data is damaged")
    check_orders(reader)


def three_hosts(reader: Reader) -> None:
    reader.run(f"{SERVER} create host2 & {SERVER} create host3 && wait $!")
    reader.follow("failover", "Add two hosts", "Keep the site reachable", "A floating address")
    point_dns_at(reader, "192.0.2.100")
    reader.wait_for(ORDERS, "Orders: 1\n")


def daily_work_on_three_hosts(reader: Reader) -> None:
    reader.follow("services", "Replicas")
    reader.follow("debug", "Diagnosing connections")
    reader.follow("nodes", "Drain a node")


def lost_host(reader: Reader) -> None:
    reader.run(f"{SERVER} destroy host1")
    reader.wait_for("cat $WORLD/logs/notifications", "hooks.slack.com .*shop_db.*host1")
    reader.follow("recovery", "A host is lost")
    check_orders(reader)
    reader.run(f"{SERVER} create host1")
    reader.follow("recovery", "Replace the host")


def standby(reader: Reader) -> None:
    # This also takes the database back to where the next guide expects it.
    reader.follow("volumes", "Moving a volume")
    # The pages above show the shop without uploads. On three hosts, their volume may be created on any.
    reader.follow("failover", "The application")
    reader.run("swarm volume ls --cluster | grep 'shop_uploads *host1' || swarm volume move shop_uploads host1")
    reader.run("swarm stack backup shop")
    reader.follow("failover", "See what a loss would mean", "Keep the data on a second host")
    reader.wait_for("swarm volume standbys", "automatic +ok")
    reader.follow("failover", "Check the forecast again")
    reader.run(f"{SERVER} destroy host1")
    reader.wait_for(ORDERS, "Orders: 1\n", seconds=120)
    reader.follow("failover", "Switch a host off")
    reader.wait_for("swarm service ls", "shop_worker .* 1/1")


def lost_quorum(reader: Reader) -> None:
    reader.wait_for("swarm volume standbys", "host[23] +host[23] .* automatic +ok")
    reader.run(f"{SERVER} destroy host2")
    reader.wait_for("swarm status", "NO QUORUM")
    reader.follow("recovery", "The quorum is lost")
    reader.wait_for("swarm node ls", "host2 +Down")
    reader.follow("recovery", "Remove the lost managers")
    reader.wait_for(ORDERS, "Orders: 1\n")


def lost_cluster(reader: Reader) -> None:
    reader.run(f"{SERVER} destroy host3 && {SERVER} create host1")
    reader.follow("recovery", "All hosts are lost")
    point_dns_at(reader, "192.0.2.1")
    check_orders(reader)
    reader.run("curl -sS https://shop.example.com/photo | grep -x 'A photo'")


def move_in(reader: Reader) -> None:
    posts = "psql -U blog -Atc 'select title from posts'"
    reader.run(str(SERVER.with_name("old-host.sh")))
    point_dns_at(reader, "192.0.2.9", "blog.example.com")
    reader.follow("move-in", "Prepare", "Move")
    point_dns_at(reader, "192.0.2.1", "blog.example.com")
    reader.follow("move-in", "Switch over")
    reader.wait_for("curl -sS https://blog.example.com/upload.txt", "An upload", seconds=30)
    reader.run(f"swarm compose exec db {posts} | grep -x 'A post'")
    reader.follow("move-in", "Go back")
    reader.wait_for(f'ssh root@old-host "docker exec blog-db-1 {posts}"', "A post", seconds=30)


def guides(reader: Reader) -> None:
    one_server(reader)
    checklist(reader)
    daily_work(reader)
    damaged_data(reader)
    three_hosts(reader)
    daily_work_on_three_hosts(reader)
    lost_host(reader)
    standby(reader)
    lost_quorum(reader)
    lost_cluster(reader)
    reader.follow("rotate-password", "PostgreSQL")
    check_orders(reader)
    move_in(reader)
    reader.run(f"{SERVER} destroy host1 && cd && rm -r shop .swarm")


def upgrade(reader: Reader, last_release: Path) -> None:
    """The last release's package and client set the shop up on three hosts, and this build upgrades them."""
    reader.run(f"{SERVER} create host1 && {SERVER} create host2 && {SERVER} create host3")
    point_dns_at(reader, "192.0.2.1")
    reader.run(f"swarm machine add --from {last_release} --managers 3 root@host1 root@host2 root@host3")
    reader.run(f"dpkg-deb -x {last_release}/*.deb ~/old && export NEW_PATH=$PATH PATH=~/old/usr/bin:$PATH")
    keys = "AWS_ACCESS_KEY_ID=YOUR_KEY_ID AWS_SECRET_ACCESS_KEY=YOUR_SECRET_KEY"
    create = f"{keys} swarm backup target create offsite s3:https://s3.example.com/shop-backups/upgrade{RESTIC}"
    reader.run(create, at_terminal=True)
    reader.follow("quickstart", "Describe the application")
    reader.edit_compose_file("x-backup: {target: offsite}")
    reader.run("swarm deploy")
    reader.wait_for(ORDERS, "Orders: 0\n")
    reader.run("curl -sS -X POST https://shop.example.com/orders")
    containers = "swarm ps --quiet --no-trunc --filter label=com.docker.stack.namespace=shop | sort"
    before = reader.run(containers)
    reader.follow("upgrade", "Prepare")
    reader.run("export PATH=$NEW_PATH")
    reader.follow("upgrade", "Upgrade the hosts")
    if reader.run(containers) != before or not before:
        raise Failure("the upgrade has replaced a container")
    check_orders(reader)
    reader.run("swarm compose exec db psql -U shop -c 'delete from orders' && swarm stack restore shop")
    check_orders(reader)


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("last_release", type=Path, help="the directory with the packages of the last release")
    parser.add_argument("only", nargs="?", choices=["guides", "upgrade"])
    arguments = parser.parse_args()
    reader = Reader()
    try:
        if arguments.only != "upgrade":
            guides(reader)
        if arguments.only != "guides":
            upgrade(reader, arguments.last_release)
    except Failure as failure:
        logs = "for n in 1 2 3; do ssh -o ConnectTimeout=9 root@host$n journalctl -u swarm -n 60; done; swarm status"
        sys.exit(f"{reader.attempt(logs).stdout}\nFAILED: {failure}")
    if reader.outdated:
        sys.exit("\n".join(["FAILED: the pages show lines that were not printed:", *reader.outdated]))
    print("All guides passed.")


if __name__ == "__main__":
    main()
