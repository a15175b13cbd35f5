// Logs each request, and responds with what it knows about the client.
const express = require("express");

const app = express();
app.set("trust proxy", "10.0.0.0/8");
app.use((request, response) => {
  console.log(request.method, request.url);
  if (process.env.FORCE_HTTPS && !request.secure) return response.redirect(301, `https://${request.host}${request.url}`);
  const { HOSTNAME: task, REVISION: revision } = process.env;
  response.json({ task, revision, client: request.ip, url: request.url, headers: request.headers });
});
const server = app.listen(8080);
process.on("SIGTERM", () => server.close());
