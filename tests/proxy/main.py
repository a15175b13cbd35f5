"""Sends the same traffic through nginx, Caddy, Traefik and swarm, and compares what the client and the backend receive.

Where the three peers agree on a fact (see facts.py), swarm must do the same, unless known.py lists the case. That also
holds for a case in which they disagree on other facts. Run it with `make test-proxy-comparison`.
"""

import argparse
import asyncio
import socket
import subprocess
import sys
import time
from collections import Counter
from contextlib import ExitStack, suppress
from pathlib import Path

import cases_http2
import cases_requests
import cases_responses
import cases_streams
import http2
from case import NAMES, Case, get
from exchange import Rig
from facts import Facts, departures, differing, facts_of
from known import KNOWN
from proxy import Host, start_caddy, start_host, start_nginx, start_swarm, start_traefik

CASES = [*cases_requests.CASES, *cases_responses.CASES, *cases_streams.CASES, *cases_http2.CASES]
PEERS = ("nginx", "Caddy", "Traefik")
BACKEND_PORT = 9000
NGINX_STREAMING = "proxy_buffering off; proxy_request_buffering off; client_max_body_size 0;"
FACTS_SHOWN = 6

PASS_LISTENER = """
import socket, sys
listener = socket.create_server(("", int(sys.argv[1])))
socket.send_fds(socket.socket(fileno=0), [b"."], [listener.fileno()])
"""


def listen(enter: list[str], port: int) -> socket.socket:
    """Opens a listener in the network namespace that the command `enter` runs its arguments in."""
    ours, theirs = socket.socketpair()
    with ours, theirs:
        subprocess.run([*enter, sys.executable, "-c", PASS_LISTENER, str(port)], stdin=theirs.fileno(), check=True)
        return socket.socket(fileno=socket.recv_fds(ours, 1, 1)[1][0])


def start_rigs(host: Host) -> dict[str, Rig]:
    """The task only lends its network namespace: this process is the backend of all four proxies."""
    listeners = [listen(host.enter, 0) for _ in PEERS]
    nginx, caddy, traefik = (f"127.0.0.1:{listener.getsockname()[1]}" for listener in listeners)
    subjects = [
        start_nginx(host, NAMES, nginx, NGINX_STREAMING),
        start_caddy(host, NAMES, caddy),
        start_traefik(host, NAMES, traefik),
        start_swarm(host, NAMES, BACKEND_PORT),
    ]
    pid = host.swarm("inspect", "--format", "{{.State.Pid}}", host.swarm("ps", "-q").strip()).strip()
    listeners.append(listen(["nsenter", f"--net=/proc/{pid}/ns/net"], BACKEND_PORT))
    print(", ".join(subject.name for subject in subjects), flush=True)
    return {
        name: Rig(host.address, subject.ports, listener)
        for name, subject, listener in zip((*PEERS, "swarm"), subjects, listeners, strict=True)
    }


async def wait_until_serving(name: str, rig: Rig) -> None:
    deadline = time.monotonic() + 60
    await rig.start()
    for case in (Case("ready", get()), Case("ready", http2.request("GET /"), protocol="h2")):
        while True:
            with suppress(OSError):
                if (await rig.run(case)).connection == "reusable" and rig.exchange.record.requests:
                    break
            if time.monotonic() > deadline:
                sys.exit(f"{name} does not forward requests")
            await asyncio.sleep(0.2)


async def observe(rig: Rig, cases: list[Case]) -> dict[str, Facts]:
    return {case.name: facts_of(await rig.run(case)) for case in cases}


async def observe_all(rigs: dict[str, Rig], cases: list[Case]) -> dict[str, dict[str, Facts]]:
    """Returns the facts by case and proxy."""
    await asyncio.gather(*(wait_until_serving(name, rig) for name, rig in rigs.items()))
    by_proxy = await asyncio.gather(*(observe(rig, cases) for rig in rigs.values()))
    return {case.name: {name: each[case.name] for name, each in zip(rigs, by_proxy, strict=True)} for case in cases}


def headlines(names: list[str]) -> list[str]:
    """If a status or the number of messages differs, the other differences mostly follow from that."""
    outcomes = [name for name in names if name.endswith(("requests", "responses", " status"))]
    return (outcomes or names)[:FACTS_SHOWN]


def show(names: list[str], results: dict[str, Facts]) -> None:
    for name in names:
        proxies: dict[str, list[str]] = {}
        for proxy, facts in results.items():
            proxies.setdefault(facts.get(name, "absent"), []).append(proxy)
        print(f"    {name}: " + " | ".join(f"{', '.join(who)}: {value}" for value, who in proxies.items()))


def judge(name: str, results: dict[str, Facts], verbose: bool) -> list[str]:
    """Prints the verdict on a case, and returns the totals that it counts towards."""
    ours, peers = results["swarm"], [results[peer] for peer in PEERS]
    departed, disputed = departures(ours, peers), differing(*peers)
    matched = [peer for peer in PEERS if results[peer] == ours]
    totals = ["peers disagree" if disputed else "peers agree"]
    shown: list[str] = []
    if departed and name in KNOWN:
        totals.append("listed")
        print(f"listed   {name}: {KNOWN[name]}")
    elif departed:
        totals.append("unlisted")
        print(f"FAILED   {name}: swarm differs from all peers{', who disagree on other facts' if disputed else ''}")
        shown = departed
    elif disputed:
        totals.append("match some" if matched else "match none")
        print(f"disputed {name}: swarm matches {', '.join(matched) or 'none'}")
        unique = [fact for fact in differing(ours, *peers) if all(peer.get(fact) != ours.get(fact) for peer in peers)]
        shown = [] if matched else unique or disputed
    else:
        totals.append("match all")
    if name in KNOWN and not departed:
        totals.append("stale")
        print(f"FAILED   {name}: is listed in known.py, but no longer differs")
    if verbose:
        print(f"  {name}")
    show(differing(*results.values(), {}) if verbose else headlines(shown), results)
    return [*totals, *(f"{totals[0]}, {total}" for total in totals[1:])]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("only", nargs="*", help="run the cases whose names contain one of these, and print all facts")
    arguments = parser.parse_args()
    names = Counter(case.name for case in CASES)
    if wrong := [name for name in (*names, *KNOWN) if names[name] != 1]:
        sys.exit(f"not the name of exactly one case: {', '.join(wrong)}")
    cases = [case for case in CASES if any(part in case.name for part in arguments.only or [""])]
    if not cases:
        sys.exit("no case matches")
    with ExitStack() as cleanup:
        rigs = start_rigs(start_host(arguments.binary, "proxycompare", cleanup))
        results = asyncio.run(observe_all(rigs, cases))
    totals = Counter(total for name, each in results.items() for total in judge(name, each, bool(arguments.only)))
    print(f"\n{len(cases)} cases")
    for group, matches in {
        "peers agree": {"match all": "swarm matches"},
        "peers disagree": {"match some": "swarm matches one or two", "match none": "matches none"},
    }.items():
        labels = matches | {"listed": "listed differences", "unlisted": "unlisted differences"}
        counts = ", ".join(f"{label}: {totals[f'{group}, {key}']}" for key, label in labels.items())
        print(f"{group}: {totals[group]} ({counts})")
    if totals["unlisted"] or totals["stale"]:
        sys.exit(f"FAILED: {totals['unlisted']} unlisted differences, {totals['stale']} listed that no longer differ")


if __name__ == "__main__":
    main()
