import { TurnScheduler } from '../../src/admission/turn-scheduler.js';
import { LocalServices } from '../../src/api/local-services.js';
import type { Channel } from '../../src/client/channel.js';
import { LinkChannel } from '../../src/embed/link-channel.js';
import type { Clock } from '../../src/lib/clock.js';
import { silentLogger } from '../../src/lib/logger.js';
import type { ServiceTable } from '../../src/rpc/handlers.js';
import { MemoryLink } from '../../src/testing/memory-link.js';

/** The channel of an embedded node to these services, over a pipe in memory. */
export function memoryChannel(
  table: ServiceTable,
  clock: Clock,
  maxRequestBytes = 1024,
): { channel: Channel; link: MemoryLink } {
  const link = new MemoryLink(clock);
  link.connect(new LocalServices(table, maxRequestBytes, silentLogger), new TurnScheduler(clock));
  return { channel: new LinkChannel(link, { endpoint: 'here', clock }), link };
}
