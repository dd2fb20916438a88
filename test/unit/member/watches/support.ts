import type { KeyChange, WatchListener, WatchRequest } from '../../../../src/member/api.js';

export const watchOf = (request: Partial<WatchRequest>): WatchRequest => ({
  key: '',
  rangeEnd: '',
  startRevision: 0,
  prevKv: false,
  noPut: false,
  noDelete: false,
  ...request,
});

/** Records the events it receives, as `revision+key` or `revision-key`. */
export class RecordingListener implements WatchListener {
  readonly received: string[] = [];
  readonly batches: { readonly events: readonly KeyChange[]; readonly revision: number }[] = [];
  isSlow = false;
  beforeEvents: () => void = () => undefined;
  compactRevision: number | null = null;
  failure: Error | null = null;
  canReceive = (): boolean => true;

  onEvents(events: readonly KeyChange[], revision: number): boolean {
    this.beforeEvents();
    if (this.isSlow) return false;
    this.batches.push({ events, revision });
    for (const event of events) {
      this.received.push(`${event.modRevision}${event.isDelete ? '-' : '+'}${event.key}`);
    }
    return true;
  }

  onCompacted(compactRevision: number): void {
    this.compactRevision = compactRevision;
  }

  onFailed(error: Error): void {
    this.failure = error;
  }

  /** The events received since the last call. */
  take(): string {
    return this.received.splice(0).join(' ');
  }
}
