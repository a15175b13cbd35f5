const http = require("node:http");
const { Server } = require("socket.io");

const identity = { task: process.env.HOSTNAME, revision: process.env.REVISION };
const server = http.createServer((_, response) => response.end(JSON.stringify(identity)));
const io = new Server(server);
io.on("connection", (socket) => socket.on("identify", (reply) => reply(identity)));
server.listen(8080);
process.on("SIGTERM", () => io.close());
