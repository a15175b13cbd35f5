"""The cases in which swarm differs from all three peers, each with its reason."""

BARE_LF = "request smuggling: a proxy in front that ends lines only at CRLF would miss a length that follows an LF"
UPGRADE = "request smuggling: the task and the proxy could disagree on where HTTP ends"
FORGED = "header smuggling: tasks trust this header because no client can set it"
CODING = "both reject it; our check of the framing has one status for all that it finds"
ESCAPE = "it is forwarded because no route depends on how it is read"
HYPER = "hyper rejects this start line or framing, which HTTP/1.1 does not allow"
MALFORMED = "both reject it; the h2 library resets the stream or closes the connection instead of responding"

KNOWN: dict[str, str] = {
    "framing.bare-lf": BARE_LF,
    "framing.one-bare-lf": BARE_LF,
    "upgrade.h2c": "request smuggling: requests inside an h2c tunnel would bypass the routes and forge their headers",
    "upgrade.with-body": UPGRADE,
    "upgrade.http-1.0": UPGRADE,
    "field.proxy": FORGED,
    "field.forwarded-user": FORGED,
    "framing.gzip-chunked": CODING,
    "framing.identity": CODING,
    "target.bad-escape": ESCAPE,
    "target.lone-percent": ESCAPE,
    "line.version-1.2": HYPER,
    "line.version-2.0": HYPER,
    "status.two-spaces": HYPER,
    "status.version-1.2": HYPER,
    "status.version-2.0": HYPER,
    "response.chunked-http-1.0": HYPER,
    "interim.103-http-1.0": "RFC 9110, section 15.2, forbids a 1xx response to an HTTP/1.0 client",
    "h2.interim-103": "hyper cannot send a 1xx response over HTTP/2",
    "h2.path-symbols": "the h2 library rejects these characters unless they are percent-encoded",
    "h2.path-space": MALFORMED,
    "h2.upper-case-field": MALFORMED,
    "h2.newline-in-field": MALFORMED,
    "h2.connection-field": MALFORMED,
    "h2.transfer-encoding": MALFORMED,
    "h2.shorter-than-length": MALFORMED,
}
