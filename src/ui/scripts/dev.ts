// Serves the dashboard from its sources, and forwards API requests to a daemon's socket.
import { randomBytes } from "node:crypto";
import { createServer, request, type IncomingMessage, type ServerResponse } from "node:http";
import { connect, type AddressInfo } from "node:net";
import { extname } from "node:path";
import { pipeline } from "node:stream";
import { bundle, type Files } from "./bundle.ts";

/** The policy that the daemon sends with the page. */
const CSP =
  "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; font-src 'self'; connect-src 'self'; " +
  "base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";
const TYPES: Record<string, string> = {
  ".html": "text/html",
  ".js": "text/javascript",
  ".css": "text/css",
  ".svg": "image/svg+xml",
  ".woff2": "font/woff2",
};

const [socketPath, wantedPort = "0"] = process.argv.slice(2);
if (!socketPath) {
  console.error("usage: npm run dev -- SOCKET [PORT]");
  process.exit(2);
}
// The socket is as powerful as root, so other users and other web sites must not get through.
const secret = randomBytes(16).toString("hex");
const origin = () => `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
const cookie = `swarm-dev-${secret.slice(0, 6)}=${secret}`;

function admitted({ headers }: IncomingMessage): boolean {
  return (headers.cookie ?? "").split("; ").includes(cookie) && (headers.origin ?? origin()) === origin();
}

/** The daemon gets a request as from the command line. */
function forwardedHeaders({ headers }: IncomingMessage) {
  return Object.entries(headers).filter(([name]) => !/^(cookie|origin|sec-fetch-.*)$/.test(name));
}

let files: Files = new Map();

async function serve(incoming: IncomingMessage, response: ServerResponse) {
  const path = new URL(incoming.url ?? "/", origin()).pathname;
  if (path === `/dev/${secret}`) {
    response.writeHead(302, { location: "/ui/", "set-cookie": `${cookie}; Path=/; HttpOnly; SameSite=Strict` }).end();
  } else if (!admitted(incoming)) {
    response.writeHead(403).end("Open the link that `npm run dev` has printed.");
  } else if (path.startsWith("/ui/") && path !== "/ui/session") {
    const file = path.slice("/ui/".length);
    const name = file !== "index.html" && files.has(file) ? file : "index.html";
    if (name === "index.html") files = new Map([...files, ...(await bundle({ minify: false }))]);
    const type = TYPES[extname(name)] ?? "text/plain";
    response.writeHead(200, { "content-type": type, "content-security-policy": CSP }).end(files.get(name));
  } else {
    const headers = Object.fromEntries(forwardedHeaders(incoming));
    const outgoing = request({ socketPath, method: incoming.method, path: incoming.url, headers }, (reply) => {
      response.writeHead(reply.statusCode ?? 502, reply.headers).flushHeaders();
      pipeline(reply, response, () => undefined);
    });
    outgoing.on("error", ({ message }) => {
      if (response.headersSent) response.destroy();
      else response.writeHead(503).end(JSON.stringify({ message }));
    });
    response.on("close", () => outgoing.destroy());
    incoming.pipe(outgoing);
  }
}

const server = createServer((incoming, response) => {
  serve(incoming, response).catch((error: unknown) => response.writeHead(500).end(String(error)));
});
server.on("upgrade", (incoming, client) => {
  if (!admitted(incoming)) {
    client.destroy();
    return;
  }
  const daemon = connect(socketPath);
  const headers = forwardedHeaders(incoming).map(([name, value]) => `${name}: ${String(value)}\r\n`);
  daemon.write(`GET ${incoming.url ?? "/"} HTTP/1.1\r\n${headers.join("")}\r\n`);
  pipeline(client, daemon, client, () => undefined);
});
server.listen(Number(wantedPort), "127.0.0.1", () => {
  console.log(`Open ${origin()}/dev/${secret}\nEach page load rebuilds the dashboard.`);
});
