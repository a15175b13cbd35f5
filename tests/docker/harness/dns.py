"""DNS messages, and the name server that both hosts use as their upstream."""

import socket
import struct
from dataclasses import dataclass
from socketserver import BaseRequestHandler

TYPES = {"A": 1, "NS": 2, "CNAME": 5, "SOA": 6, "PTR": 12, "MX": 15, "TXT": 16, "AAAA": 28, "SRV": 33, "OPT": 41}
TYPES |= {"HTTPS": 65, "ANY": 255}
TYPE_NAMES = {number: name for name, number in TYPES.items()}
CODES = ["NOERROR", "FORMERR", "SERVFAIL", "NXDOMAIN", "NOTIMP", "REFUSED"]
FLAGS = {"aa": 0x400, "tc": 0x200, "rd": 0x100, "ra": 0x80}


def encode_name(name: str) -> bytes:
    return b"".join(bytes([len(label)]) + label.encode() for label in name.split(".")) + b"\0"


def decode_name(message: bytes, at: int) -> tuple[str, int]:
    """The name at an offset, and the offset after it."""
    length = message[at]
    if length == 0:
        return "", at + 1
    if length >= 0xC0:
        return decode_name(message, int.from_bytes(message[at : at + 2]) & 0x3FFF)[0], at + 2
    rest, end = decode_name(message, at + 1 + length)
    return f"{message[at + 1 : at + 1 + length].decode()}.{rest}", end


def query(name: str, kind: str, edns_size: int = 0) -> bytes:
    header = struct.pack("!6H", 7, FLAGS["rd"], 1, 0, 0, bool(edns_size))
    option = struct.pack("!BHHIH", 0, TYPES["OPT"], edns_size, 0, 0) if edns_size else b""
    return header + encode_name(name) + struct.pack("!HH", TYPES[kind], 1) + option


@dataclass
class Reply:
    code: str
    flags: str
    # Each as "TYPE TTL DATA".
    answers: list[str]


def parse(message: bytes) -> Reply:
    _, flags, questions, count = struct.unpack_from("!4H", message)
    at = decode_name(message, 12)[1] + 4 if questions else 12
    answers = []
    for _ in range(count):
        at = decode_name(message, at)[1]
        kind, _, ttl, length = struct.unpack_from("!HHIH", message, at)
        at += 10
        data = message[at : at + length]
        match TYPE_NAMES[kind]:
            case "A":
                text = socket.inet_ntoa(data)
            case "AAAA":
                text = socket.inet_ntop(socket.AF_INET6, data)
            case "PTR" | "CNAME":
                text = decode_name(message, at)[0]
            case "MX":
                text = f"{int.from_bytes(data[:2])} {decode_name(message, at + 2)[0]}"
            case _:
                text = data.hex()
        answers.append(f"{TYPE_NAMES[kind]} {ttl} {text}")
        at += length
    return Reply(CODES[flags & 15], " ".join(name for name, bit in FLAGS.items() if flags & bit), answers)


ZONE = {
    ("www.example.test.", "A"): [socket.inet_aton("198.51.100.7")],
    ("www.example.test.", "AAAA"): [socket.inet_pton(socket.AF_INET6, "2001:db8::7")],
    ("www.example.test.", "TXT"): [b"\x05hello"],
    ("www.example.test.", "MX"): [b"\0\x0a" + encode_name("mail.example.test")],
    ("_http._tcp.example.test.", "SRV"): [struct.pack("!3H", 1, 2, 80) + encode_name("www.example.test")],
    ("7.100.51.198.in-addr.arpa.", "PTR"): [encode_name("www.example.test")],
    ("many.example.test.", "A"): [socket.inet_aton(f"198.51.100.{n}") for n in range(1, 61)],
}
FAILURES = {"servfail.example.test.": "SERVFAIL", "refused.example.test.": "REFUSED"}


def answer(request: bytes, limit: int) -> bytes:
    name, end = decode_name(request, 12)
    name, kind = name.lower(), int.from_bytes(request[end : end + 2])
    records = ZONE.get((name, TYPE_NAMES.get(kind, "")), [])
    code = FAILURES.get(name, "NOERROR" if any(name == known for known, _ in ZONE) else "NXDOMAIN")
    flags = 0x8000 | FLAGS["rd"] | FLAGS["ra"] | CODES.index(code)
    body = b"".join(struct.pack("!HHHIH", 0xC00C, kind, 1, 77, len(data)) + data for data in records)
    if end + 4 + len(body) > limit:
        flags, records, body = flags | FLAGS["tc"], [], b""
    return request[:2] + struct.pack("!5H", flags, 1, len(records), 0, 0) + request[12 : end + 4] + body


def send_framed(stream: socket.socket, message: bytes) -> None:
    stream.sendall(len(message).to_bytes(2) + message)


def receive_framed(stream: socket.socket) -> bytes:
    with stream.makefile("rb") as reader:
        return reader.read(int.from_bytes(reader.read(2)))


class Upstream(BaseRequestHandler):
    def handle(self) -> None:
        if isinstance(self.request, socket.socket):
            send_framed(self.request, answer(receive_framed(self.request), 65535))
        else:
            request, server = self.request
            has_edns = request[11] > 0
            server.sendto(answer(request, 4096 if has_edns else 512), self.client_address)
