/*
 * The private fields of grpc-js that the client reads. If an upgrade renames one of them,
 * a test in test/unit/client fails.
 */
import type { ClientHttp2Session } from 'node:http2';
import type { Call, ChannelInterface } from '@grpc/grpc-js';

interface ChannelInternals {
  readonly internalChannel?: {
    readonly currentPicker?: {
      readonly subchannel?: {
        getRealSubchannel(): { readonly transport?: { readonly session?: ClientHttp2Session } };
      };
    };
  };
}

/** One of the nested objects that make up a call. */
interface CallLayer {
  readonly call?: CallLayer;
  readonly child?: CallLayer;
  readonly underlyingCalls?: CallLayer[];
  readonly decoder?: { readonly readMessageRemaining: number };
  readonly transport?: { readonly session?: ClientHttp2Session };
}

/** Returns undefined unless the channel is connected. */
export function sessionOf(channel: ChannelInterface): ClientHttp2Session | undefined {
  const picker = (channel as ChannelInternals).internalChannel?.currentPicker;
  return picker?.subchannel?.getRealSubchannel().transport?.session;
}

function innermostLayer(active: Call): CallLayer | undefined {
  return (active as CallLayer).call?.call?.child?.underlyingCalls?.at(-1)?.call?.child;
}

/** See `ChannelStream.missingBytes`. */
export function missingBytes(active: Call): number {
  return innermostLayer(active)?.decoder?.readMessageRemaining ?? 0;
}

/** Checks the connection that has carried this call. Node.js closes a session at a GOAWAY. */
export function hasReceivedGoAway(active: Call): boolean {
  return innermostLayer(active)?.transport?.session?.closed ?? false;
}
