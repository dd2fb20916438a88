import type { Logger } from '../../lib/logger.js';
import {
  HealthCheckRequest,
  HealthCheckResponse,
  HealthCheckResponse_ServingStatus,
  HealthListResponse,
  HealthService,
} from '../../rpc/generated/grpc.health.v1.js';
import type { CallStatus, ServerStream, ServiceTable, StreamHandler } from '../../rpc/handlers.js';
import { Status } from '../../rpc/status.js';
import { StatusError, toStatus } from '../errors.js';
import { unary } from './handler.js';

const { SERVING, NOT_SERVING, SERVICE_UNKNOWN } = HealthCheckResponse_ServingStatus;

const UNKNOWN_SERVICE: CallStatus = { code: Status.NOT_FOUND, message: 'unknown service' };

/** The health of the member. In the health protocol this is the service with an empty name. */
export interface ServingState {
  readonly table: ServiceTable;
  /** Sets the health state, and sends it to all clients that watch it. */
  setServing(isServing: boolean): void;
}

/** The standard grpc.health.v1.Health. */
export function healthService(logger: Logger): ServingState {
  let isServing = true;
  const watchers = new Set<ServerStream>();
  const status = () => (isServing ? SERVING : NOT_SERVING);
  const current = () => encodeHealth(status());

  const check = unary(HealthService.Check, logger, async ({ service }) => {
    if (service !== '') throw new StatusError(UNKNOWN_SERVICE);
    return current();
  });

  const list = unary(HealthService.List, logger, async () =>
    HealthListResponse.encode({ statuses: [{ key: '', value: { status: status() } }] }),
  );

  const watch: StreamHandler = (stream) => ({
    onMessage(message) {
      try {
        const isKnown = HealthCheckRequest.decode(message).service === '';
        stream.send(isKnown ? current() : encodeHealth(SERVICE_UNKNOWN));
        if (isKnown) watchers.add(stream);
      } catch (thrown) {
        watchers.delete(stream);
        stream.end(toStatus(thrown, logger));
      }
    },
    // The watch continues after the client has half-closed.
    onEnd() {},
    onCancel: () => watchers.delete(stream),
  });

  return {
    table: {
      unary: new Map([check, list]),
      streams: new Map([[HealthService.Watch.path, watch]]),
    },
    setServing(serving) {
      if (serving === isServing) return;
      isServing = serving;
      for (const watcher of watchers) watcher.send(current());
    },
  };
}

function encodeHealth(status: HealthCheckResponse_ServingStatus): Buffer {
  return HealthCheckResponse.encode({ status });
}
