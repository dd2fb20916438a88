import {
  type Channel,
  type ChannelCall,
  ChannelError,
  type ChannelStream,
  type ChannelStreamListener,
} from '../../../src/client/channel.js';
import { aborted, unreachable } from '../../../src/client/errors.js';
import { type Clock, withoutPauses } from '../../../src/lib/clock.js';
import { Deadlines } from '../../../src/lib/deadlines.js';
import { onAbort } from '../../../src/lib/on-abort.js';
import { AuthService } from '../../../src/rpc/generated/etcdserverpb.js';
import { EtcdError, Status } from '../../../src/rpc/status.js';

const RESET = new ChannelError(Status.UNAVAILABLE, 'Connection dropped');
const CANCELLED = new ChannelError(Status.CANCELLED, 'cancelled');
const TIMED_OUT = new ChannelError(Status.DEADLINE_EXCEEDED, 'timed out');
const EXPIRED = new ChannelError(Status.UNAUTHENTICATED, EtcdError.invalidAuthToken);

/** What happens to a request, and the error that takes the place of its execution. */
const FATES = {
  done: undefined,
  /** It is executed, but the connection breaks before the response. */
  lost: undefined,
  /** There is no response until the timeout. */
  stuck: 'silence',
  noLeader: new ChannelError(Status.UNAVAILABLE, EtcdError.noLeader),
  /** The client does not retry after this error. */
  refused: new ChannelError(Status.DATA_LOSS, 'etcdserver: corrupt cluster'),
} as const;

/** A channel to a member that records its calls. A fault can begin at any request or response. */
export class FaultyChannel implements Channel {
  readonly endpoint = 'faulty';
  isConnected = true;
  /** The only token that is accepted. */
  token = 'token';
  /** The messages to the member, and the bytes in both directions. */
  readonly cost = { requests: 0, bytes: 0 };
  /** The method of each call so far. */
  readonly methods: string[] = [];
  /** The same without watches. A test may empty this list. */
  readonly requests: string[] = [];
  /** Each function ends one open call. */
  readonly open = new Set<(error: ChannelError) => void>();
  /** Each function breaks the connection of one open watch. */
  readonly watches = new Set<() => void>();
  /** Decides what happens to each call other than a watch. It is asked once per call. */
  fate: (method: string) => keyof typeof FATES = () => 'done';
  /** Takes the place of the execution of any call. Silence also drops responses of open calls. */
  intercept: (method: string) => ChannelError | 'silence' | undefined = () => undefined;
  /** Called before a request is executed, and before its first response is delivered. */
  onMoment: (moment: 'request' | 'response') => void = () => undefined;
  /** If a channel has this method, the client divides a timeout among its attempts. */
  readonly reconnect?: () => void;
  readonly #timeouts: Deadlines;
  /** Among the calls up to this number, the watches receive nothing any more. */
  #silentCalls = 0;
  #isClosed = false;

  /**
   * @param isRemote whether it acts like a channel over the network: responses arrive in a later
   *   turn of the event loop, and the client monitors its watches and tries to reconnect
   */
  constructor(
    private readonly inner: Channel,
    private readonly clock: Clock,
    private readonly isRemote = false,
  ) {
    if (isRemote) this.reconnect = () => undefined;
    this.#timeouts = new Deadlines(withoutPauses(clock));
  }

  async ready(_timeoutMs: number, signal?: AbortSignal): Promise<void> {
    if (signal?.aborted) throw aborted(this.endpoint, signal);
    if (!this.isConnected) throw unreachable(this.endpoint, 'connection refused');
  }

  unary(call: ChannelCall, request: Uint8Array): Promise<Buffer> {
    this.cost.bytes += request.length;
    return new Promise((onMessage, onEnd) => {
      this.#start(call, { onMessage, onEnd }, (listener) => {
        this.#execute(call, request).then(
          (response) => {
            listener.onMessage(response);
            listener.onEnd(null);
          },
          (error: unknown) => listener.onEnd(error instanceof ChannelError ? error : RESET),
        );
        return undefined;
      });
    });
  }

  stream(call: ChannelCall, listener: ChannelStreamListener): ChannelStream {
    return this.#start(call, listener, (own) =>
      this.inner.stream({ path: call.path, timeoutMs: Infinity }, own),
    );
  }

  silenceWatches(): void {
    this.#silentCalls = this.methods.length;
  }

  endCalls(error = RESET): void {
    for (const end of this.open) end(error);
  }

  close(): void {
    this.#isClosed = true;
    this.endCalls(CANCELLED);
    this.inner.close();
  }

  #later(task: () => void): void {
    // As in Node.js, timers that are due fire before a response is read from the network.
    if (this.isRemote) this.clock.defer(task);
    else queueMicrotask(task);
  }

  async #execute({ path }: ChannelCall, request: Uint8Array): Promise<Buffer> {
    const login = AuthService.Authenticate;
    if (path === login.path) return login.response.encode({ token: this.token });
    return this.inner.unary({ path, timeoutMs: Infinity }, request);
  }

  #start(
    call: ChannelCall,
    listener: ChannelStreamListener,
    forward: (listener: ChannelStreamListener) => ChannelStream | undefined,
  ): ChannelStream {
    if (this.#isClosed) throw aborted(this.endpoint);
    if (call.signal?.aborted) throw aborted(this.endpoint, call.signal);
    const method = call.path.split('/').at(-1) ?? '';
    const isWatch = method === 'Watch';
    let stream: ChannelStream | undefined;
    const number = this.methods.push(method);
    let messages = 0;
    let responses = 0;
    const cancel = (): void => {
      this.open.delete(end);
      this.watches.delete(disconnect);
      this.#timeouts.delete(timer);
      removeListener?.();
      stream?.cancel();
    };
    const end = (error: ChannelError | null): void => {
      if (!this.open.has(end)) return;
      cancel();
      listener.onEnd(error);
    };
    const disconnect = () => end(RESET);
    const deadline = this.#timeouts.clock.now() + call.timeoutMs;
    const timer = this.#timeouts.add({ deadline, onDeadline: () => end(TIMED_OUT) });
    const removeListener = call.signal && onAbort(call.signal, () => end(CANCELLED));
    const deliver = (task: () => void) =>
      this.#later(() => {
        if (isWatch && number <= this.#silentCalls) return;
        if (this.open.has(end) && this.intercept(method) !== 'silence') task();
      });
    this.open.add(end);
    if (isWatch) this.watches.add(disconnect);
    else this.requests.push(method);
    this.cost.requests++;
    this.onMoment('request');
    const isExpired = call.token !== undefined && call.token !== this.token;
    const fate = isWatch ? 'done' : this.fate(method);
    const fault = this.intercept(method) ?? FATES[fate] ?? (isExpired ? EXPIRED : undefined);
    if (fault instanceof ChannelError) {
      deliver(() => end(fault));
    } else if (fault === undefined && this.open.has(end)) {
      const listenerOfMember: ChannelStreamListener = {
        onMessage: (message) => {
          this.cost.bytes += message.length;
          if (responses++ === 0) this.onMoment('response');
          deliver(fate === 'lost' ? disconnect : () => listener.onMessage(message));
        },
        onEnd: (error) => deliver(() => end(error)),
      };
      if (this.inner.isConnected) stream = forward(listenerOfMember);
      else deliver(disconnect);
    }
    const send = (message: Uint8Array): void => {
      if (messages++ > 0) this.cost.requests++;
      this.cost.bytes += message.length;
      stream?.send(message);
    };
    const opened = { send, end: () => stream?.end(), cancel };
    return this.isRemote ? { ...opened, missingBytes: () => 0 } : opened;
  }
}
