const encode = (message) => Buffer.from(JSON.stringify(message));
const method = (name, responseStream) => ({
  path: `/test.Tasks/${name}`,
  requestStream: false,
  responseStream,
  requestSerialize: encode,
  requestDeserialize: JSON.parse,
  responseSerialize: encode,
  responseDeserialize: JSON.parse,
});

module.exports = { identify: method("Identify", false), watch: method("Watch", true) };
