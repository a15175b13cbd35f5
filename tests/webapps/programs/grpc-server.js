const grpc = require("@grpc/grpc-js");
const service = require("./grpc-service");

const identity = { task: process.env.HOSTNAME, revision: process.env.REVISION };
const streams = new Set();
const server = new grpc.Server();
server.addService(service, {
  identify: (call, reply) => setTimeout(reply, call.request.delay, null, identity),
  watch(call) {
    call.write(identity);
    const timer = call.request.silent ? undefined : setInterval(() => call.write(identity), 200);
    streams.add(() => {
      clearInterval(timer);
      call.end();
    });
  },
});
server.bindAsync("0.0.0.0:50051", grpc.ServerCredentials.createInsecure(), (error) => {
  if (error) throw error;
});
process.on("SIGTERM", () => {
  streams.forEach((end) => end());
  server.tryShutdown(() => {});
});
