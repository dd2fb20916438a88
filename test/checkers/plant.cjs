// Preloaded into members and applications. Changes the built code while Node.js loads it, as
// `plant` in mistakes.ts has requested.
const Module = require('node:module');
const process = require('node:process');

const { file, start, end, replacement } = JSON.parse(process.env.PLANTED_MISTAKE);
const compile = Module.prototype._compile;

Module.prototype._compile = function (code, name, ...rest) {
  const planted = name === file ? code.slice(0, start) + replacement + code.slice(end) : code;
  return compile.call(this, planted, name, ...rest);
};
