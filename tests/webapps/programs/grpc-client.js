// usage: grpc-client.js HOST CA_FILE NODE...    Prints one line of JSON for each event.
const fs = require("node:fs");
const grpc = require("@grpc/grpc-js");

const [host, ca, ...nodes] = process.argv.slice(2);
const Client = grpc.makeGenericClientConstructor(require("./grpc-service"));
const report = (event, fields) => console.log(JSON.stringify({ event, ...fields }));

function call(client, delay) {
  client.identify({ delay }, { deadline: Date.now() + 10_000 }, (error, identity) => {
    report(error ? "error" : "reply", error ? { reason: error.message } : identity);
    setTimeout(call, 50, client, delay);
  });
}

function watch(client, stream, silent) {
  const messages = client.watch({ silent });
  messages.once("data", (identity) => report("open", { stream, ...identity })).resume();
  messages.on("error", (error) => report("error", { stream, reason: error.message }));
  messages.on("status", () => {
    report("end", { stream });
    setTimeout(watch, 50, client, stream, silent);
  });
}

for (const node of nodes) {
  const client = new Client(`${node}:443`, grpc.credentials.createSsl(fs.readFileSync(ca)), {
    "grpc.ssl_target_name_override": host,
    "grpc.default_authority": host,
    "grpc.enable_retries": 0,
    "grpc.enable_http_proxy": 0,
  });
  for (const delay of [0, 500]) call(client, delay);
  for (const index of [0, 1, 2, 3]) watch(client, `${node}/${index}`, index < 2);
}
