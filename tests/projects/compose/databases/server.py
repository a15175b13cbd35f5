"""POST /RECORD commits a row to PostgreSQL and then to SQLite. GET / returns the rows of both."""

import json
import sqlite3
from functools import cache
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any

import psycopg2

SCHEMA = "CREATE TABLE IF NOT EXISTS records (name text PRIMARY KEY)"

sqlite = sqlite3.connect("/sqlite/records.db", isolation_level=None)
sqlite.executescript(f"PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA wal_autocheckpoint = 50; {SCHEMA}")


@cache
def postgres() -> Any:
    connection = psycopg2.connect(host="db", user="postgres", password="example", connect_timeout=2)
    connection.autocommit = True
    cursor = connection.cursor()
    cursor.execute(SCHEMA)
    return cursor


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        postgres().execute("INSERT INTO records VALUES (%s)", [self.path[1:]])
        sqlite.execute("INSERT INTO records VALUES (?)", [self.path[1:]])
        self.respond()

    def do_GET(self) -> None:
        postgres().execute("SELECT name FROM records")
        self.respond(
            postgres=[row[0] for row in postgres()],
            sqlite=[row[0] for row in sqlite.execute("SELECT name FROM records")],
            integrity=[row[0] for row in sqlite.execute("PRAGMA integrity_check")],
        )

    def respond(self, **body: list[str]) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())


HTTPServer(("", 80), Handler).serve_forever()
