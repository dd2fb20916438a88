import { Client } from '../client/client.js';
import { keyOf } from '../client/messages.js';
import { prefixEnd } from '../client/ranges.js';
import type {
  Answer,
  Bytes,
  CallOptions,
  KeyValue,
  Txn,
  Watcher,
  WatchRequestOptions,
} from '../client/types.js';
import { KVService, type RequestOp, type ResponseOp } from '../rpc/generated/etcdserverpb.js';
import type { Input } from '../rpc/message.js';
import type { Method } from '../rpc/service.js';

/** The key fields of a request. Each character of these strings represents one byte. */
interface Range {
  readonly key?: string | undefined;
  readonly rangeEnd?: string | undefined;
}

/**
 * The fields of KV responses from which the prefix must be removed. `prevKv` is not among them,
 * because a coordinator requests it only in watches.
 */
interface WithKeys {
  readonly header?: unknown;
  readonly kvs?: readonly KeyValue[];
  readonly responses?: readonly ResponseOp[];
}

/**
 * A client for the keys below a prefix, like clientv3/namespace. It adds the prefix to requests and
 * removes it from responses.
 */
export class NamespacedClient extends Client {
  readonly closed: AbortSignal;
  readonly #prefix: string;
  /** The end of the range that contains the whole namespace. */
  readonly #end: string;

  /** @param prefix the prefix of the namespace. It must not be empty */
  constructor(
    private readonly inner: Client,
    prefix: string,
  ) {
    super();
    this.closed = inner.closed;
    this.#prefix = keyOf(prefix);
    this.#end = keyOf(prefixEnd(prefix));
  }

  override close(): void {
    this.inner.close();
  }

  override async call<Request, Response>(
    method: Method<Request, Response>,
    request: Input<Request>,
    options?: CallOptions,
  ): Promise<Answer<Response>> {
    if (method.service !== KVService.Range.service) {
      return this.inner.call(method, request, options);
    }
    const prefixed =
      method.path === KVService.Txn.path
        ? this.#txn(request as Txn)
        : this.#range(request as Range);
    return this.#strip(await this.inner.call(method, prefixed as Input<Request>, options));
  }

  override watch(key: Bytes, { rangeEnd = '', ...options }: WatchRequestOptions = {}): Watcher {
    const range = this.#range({ key: keyOf(key), rangeEnd: keyOf(rangeEnd) });
    const watcher = this.inner.watch(Buffer.from(range.key, 'latin1'), {
      ...options,
      rangeEnd: Buffer.from(range.rangeEnd, 'latin1'),
    });
    const strip = this.#stripKey;
    return {
      created: watcher.created,
      requestProgress: () => watcher.requestProgress(),
      close: () => watcher.close(),
      async *[Symbol.asyncIterator]() {
        for await (const response of watcher) {
          const stripped = response.events.map(({ type, kv, prevKv }) => ({
            type,
            kv: strip(kv),
            prevKv: prevKv && strip(prevKv),
          }));
          yield { ...response, events: stripped };
        }
      },
    };
  }

  /**
   * Adds the prefix to a range. If the range has no upper bound, the returned range stops at the
   * end of the namespace.
   */
  #range<T extends Range>(range: T): T {
    const { key = '', rangeEnd = '' } = range;
    const end = rangeEnd === '\0' ? this.#end : this.#prefix + rangeEnd;
    return { ...range, key: this.#prefix + key, rangeEnd: rangeEnd === '' ? '' : end };
  }

  #txn({ compare = [], success = [], failure = [] }: Txn): Txn {
    const addPrefix = ({ request }: Input<RequestOp>): Input<RequestOp> => {
      if (request === undefined) return {};
      const { case: kind, value } = request;
      const changed = kind === 'requestTxn' ? this.#txn(value) : this.#range(value);
      return { request: { case: kind, value: changed } as typeof request };
    };
    return {
      compare: compare.map((comparison) => this.#range(comparison)),
      success: success.map(addPrefix),
      failure: failure.map(addPrefix),
    };
  }

  #strip<T extends WithKeys>(message: T): T {
    if (message.kvs) return { ...message, kvs: message.kvs.map(this.#stripKey) };
    const responses = message.responses?.map(({ response }) => ({
      response: response && { case: response.case, value: this.#strip(response.value) },
    }));
    return responses ? { ...message, responses } : message;
  }

  readonly #stripKey = (kv: KeyValue): KeyValue => ({
    ...kv,
    key: kv.key.subarray(this.#prefix.length),
  });
}
