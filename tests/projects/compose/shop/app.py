"""POST /RECORD writes to PostgreSQL, Redis and a file. GET / returns the records that are in all three.

The worker gives each file a thumbnail. Nothing here retries, so a request fails if a database is away.
"""

import json
import os
import signal
import socket
import sys
import time
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import psycopg2

UPLOADS = Path("/uploads")


def postgres(statement: str, *values: str) -> list[str]:
    with closing(psycopg2.connect(host="db", user="postgres", password="example", connect_timeout=2)) as connection:
        connection.autocommit = True
        cursor = connection.cursor()
        cursor.execute("CREATE TABLE IF NOT EXISTS records (name text PRIMARY KEY)")
        cursor.execute(statement, values)
        return [row[0] for row in cursor] if cursor.description else []


def redis(command: str) -> list[str]:
    with socket.create_connection(("redis", 6379), timeout=2) as connection:
        connection.sendall(f"{command}\r\nQUIT\r\n".encode())
        lines = connection.makefile().read().splitlines()
    if lines[0].startswith("-"):
        raise OSError(lines[0])
    return lines


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        record = self.path[1:]
        postgres("INSERT INTO records VALUES (%s)", record)
        redis(f"SADD records {record}")
        with (UPLOADS / record).open("w") as upload:
            print(record, file=upload, flush=True)
            os.fsync(upload)
        self.respond([])

    def do_GET(self) -> None:
        stored = set(postgres("SELECT name FROM records")) & set(redis("SMEMBERS records"))
        self.respond([path.name for path in UPLOADS.iterdir() if path.name in stored])

    def respond(self, records: list[str]) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(records).encode())


class Server(ThreadingHTTPServer):
    # The requests that have begun are finished at a stop, and those that were held arrive all at once.
    daemon_threads = False
    request_queue_size = 128


def serve() -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    with Server(("", 8000), Handler) as server:
        server.serve_forever()


def work() -> None:
    while True:
        for path in UPLOADS.glob("record-*[0-9]"):
            path.with_suffix(".thumbnail").touch()
        time.sleep(5)


serve() if sys.argv[1] == "web" else work()
