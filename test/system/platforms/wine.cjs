// Loaded into each process under Wine. Wine 8 lacks the socket options for TCP keep-alive, and
// `fetch` cannot connect without them.
const { Socket } = require('node:net');

const { connect } = Socket.prototype;
Socket.prototype.connect = function (...args) {
  const result = connect.apply(this, args);
  if (this._handle?.setKeepAlive) Object.getPrototypeOf(this._handle).setKeepAlive = () => 0;
  return result;
};
