// usage: socketio-client.js URL SESSIONS cookies|default NODE...    Prints one line of JSON for each event.
const dns = require("node:dns");
const { io } = require("socket.io-client");

const [url, sessions, mode, ...nodes] = process.argv.slice(2);

// As with round-robin DNS, the requests of one session arrive at different nodes.
let lookups = 0;
const { lookup } = dns;
dns.lookup = (_, ...rest) => lookup(nodes[lookups++ % nodes.length], ...rest);

for (let session = 0; session < sessions; session++) {
  const report = (event, fields) => console.log(JSON.stringify({ event, session, ...fields }));
  const socket = io(url, { forceNew: true, withCredentials: mode === "cookies" });
  socket.on("connect_error", (error) => report("error", { reason: `${error.message} ${error.description}` }));
  socket.on("disconnect", (reason) => report("disconnect", { reason }));
  socket.io.on("open", () => {
    report("open", { transport: socket.io.engine.transport.name });
    socket.io.engine.on("upgradeError", (error) => report("error", { reason: error.message }));
  });
  setInterval(() => {
    if (!socket.connected) return;
    const transport = socket.io.engine.transport.name;
    socket.emit("identify", (identity) => report("reply", { transport, ...identity }));
  }, 500);
}
