import { channel, tracingChannel } from 'node:diagnostics_channel';

/*
 * The channels that raftkv publishes through `node:diagnostics_channel`. Calls are traced only
 * while their channel has subscribers.
 */

/**
 * The context object of the tracing channel `raftkv:call`. One object covers a request and all its
 * retries.
 */
export interface CallMessage {
  /** The path of the gRPC method, such as `/etcdserverpb.KV/Put`. */
  readonly method: string;
  /** The request as it is sent. It can contain values and passwords. */
  readonly request: unknown;
  /** The response, when the call has succeeded. */
  readonly result?: unknown;
  /** The error, when the call has failed. */
  readonly error?: unknown;
}

/** The context object of the tracing channel `raftkv:work`, for one call of a `work` function. */
export interface WorkMessage {
  /** The recipe: `withLock`, `lead`, `once`, `job` or `assign`, in the order of these values. */
  readonly kind: 'lock' | 'election' | 'once' | 'job' | 'assignment';
  /** The name that was passed to the recipe, including the namespace's prefix. */
  readonly name: string;
  /** The fencing token. */
  readonly token: number;
  /** For a job: the scheduled time. */
  readonly tick?: Date;
  /** For a job: the number of the attempt. */
  readonly attempt?: number;
  /** For an assignment: the item. */
  readonly item?: string;
  /** What the work has thrown, when it has failed. */
  readonly error?: unknown;
}

/** The message of the channel `raftkv:lease:lost`. */
export interface LeaseMessage {
  /** The lease ID as 16 hexadecimal digits. */
  readonly lease: string;
  /** The `COORDINATION_LEASE_LOST` error with which the lease's signal is aborted. */
  readonly error: Error;
}

/** A channel for one type of message. Without subscribers, `publish` does nothing. */
interface Channel<Message> {
  readonly hasSubscribers: boolean;
  publish(message: Message): void;
}

export const callChannel = tracingChannel<object, CallMessage>('raftkv:call');
export const workChannel = tracingChannel<object, WorkMessage>('raftkv:work');
export const leaseLostChannel: Channel<LeaseMessage> = channel('raftkv:lease:lost');
