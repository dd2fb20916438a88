/*
 * Adapts the HTTP/2 flow control window of a connection to the speed of its link.
 *
 * A server sends at most one window per round trip, so a distant client needs a large window. On a
 * slow link, however, the window fills a queue, in which the answers to keepalive pings and lease
 * renewals wait until they time out. No fixed size suits both links. grpc-go measures the link with
 * pings. This module counts the received bytes instead, because etcd limits the rate of pings.
 */
import type { ClientHttp2Session } from 'node:http2';
import { SystemClock } from '../lib/clock.js';

/** The default of HTTP/2. */
const MIN_WINDOW_BYTES = 65_535;
/** The same limit as in grpc-go. */
const MAX_WINDOW_BYTES = 16 * 1024 * 1024;
/** The window is the amount of data that the link delivers in this time. */
const QUEUE_MS = 250;
/** Each received byte widens the window by this many bytes, so that it opens in few round trips. */
const GAIN = 2;
const DECAY_MS = QUEUE_MS / GAIN;
/** The window is not resized by less than this fraction, because each increase costs a frame. */
const MIN_CHANGE = 1 / 8;

const clock = new SystemClock();

/** grpc-js has an option only for a fixed window. */
export function adaptReceiveWindow(session: ClientHttp2Session): void {
  // Bun and Deno have their own implementations of HTTP/2, and keep their default windows.
  if ('bun' in process.versions || 'deno' in process.versions) return;
  // All calls share the link, so only the window of the connection limits them.
  session.settings({ initialWindowSize: MAX_WINDOW_BYTES });
  const onData = windowResizer(session);
  const request = session.request.bind(session);
  session.request = (...args) => request(...args).on('data', onData);
}

function windowResizer(session: ClientHttp2Session): (chunk: Buffer) => void {
  let windowBytes = MIN_WINDOW_BYTES;
  let recentBytes = 0;
  let receivedAt = clock.now();
  return ({ length }) => {
    const now = clock.now();
    // At a steady rate, this decaying sum approaches the bytes that arrive in QUEUE_MS.
    recentBytes = recentBytes * Math.exp((receivedAt - now) / DECAY_MS) + GAIN * length;
    receivedAt = now;
    const wantedBytes = Math.min(Math.max(recentBytes, MIN_WINDOW_BYTES), MAX_WINDOW_BYTES);
    if (Math.abs(wantedBytes - windowBytes) < MIN_CHANGE * windowBytes || session.destroyed) return;
    windowBytes = Math.floor(wantedBytes);
    session.setLocalWindowSize(windowBytes);
  };
}
