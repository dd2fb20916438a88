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

interface Range {
  readonly key?: string | undefined;
  readonly rangeEnd?: string | undefined;
}

/** The fields of KV responses that contain keys. */
interface WithKeys {
  readonly kvs?: readonly KeyValue[];
  readonly prevKv?: KeyValue | undefined;
  readonly prevKvs?: readonly KeyValue[];
  readonly responses?: readonly ResponseOp[];
}

/**
 * A client for the keys below a prefix, like clientv3/namespace. It adds the prefix to requests and
 * removes it from responses.
 */
export class NamespacedClient extends Client {
  readonly #prefix: string;

  /** @param prefix not empty */
  constructor(
    private readonly inner: Client,
    prefix: Bytes,
  ) {
    super();
    this.#prefix = keyOf(prefix);
  }

  get closed(): AbortSignal {
    return this.inner.closed;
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
    const below =
      method.path === KVService.Txn.path
        ? this.#txn(request as Txn)
        : this.#range(request as Range);
    return this.#strip(
      await this.inner.call<Request, Response>(method, below as Input<Request>, options),
    );
  }

  override watch(key: Bytes, { rangeEnd = '', ...options }: WatchRequestOptions = {}): Watcher {
    const range = this.#range({ key: keyOf(key), rangeEnd: keyOf(rangeEnd) });
    const [from, end] = [range.key, range.rangeEnd].map((one = '') =>
      Buffer.from(one, 'latin1'),
    ) as [Buffer, Buffer];
    const watcher = this.inner.watch(from, { ...options, rangeEnd: end });
    const strip = (kv: KeyValue): KeyValue => this.#stripKey(kv);
    return {
      created: watcher.created,
      requestProgress: () => watcher.requestProgress(),
      close: () => watcher.close(),
      async *[Symbol.asyncIterator]() {
        for await (const { header, events } of watcher) {
          const stripped = events.map(({ type, kv, prevKv }) => ({
            type,
            kv: strip(kv),
            prevKv: prevKv && strip(prevKv),
          }));
          yield { header, events: stripped };
        }
      },
    };
  }

  /** Adds the prefix to a range. An unbounded range ends at the end of the namespace. */
  #range<T extends Range>(range: T): T {
    const { key = '', rangeEnd = '' } = range;
    const end =
      rangeEnd === '\0'
        ? keyOf(prefixEnd(Buffer.from(this.#prefix, 'latin1')))
        : this.#prefix + rangeEnd;
    return { ...range, key: this.#prefix + key, rangeEnd: rangeEnd === '' ? '' : end };
  }

  #txn({ compare = [], success = [], failure = [] }: Txn): Txn {
    const below = ({ request }: Input<RequestOp>): Input<RequestOp> => {
      if (request === undefined) return {};
      const { case: kind, value } = request;
      const changed = kind === 'requestTxn' ? this.#txn(value) : this.#range(value);
      return { request: { case: kind, value: changed } as typeof request };
    };
    return {
      compare: compare.map((one) => this.#range(one)),
      success: success.map(below),
      failure: failure.map(below),
    };
  }

  #strip<T extends WithKeys>(response: T): T {
    const { kvs, prevKv, prevKvs, responses } = response;
    return {
      ...response,
      ...(kvs && { kvs: kvs.map((kv) => this.#stripKey(kv)) }),
      ...(prevKv && { prevKv: this.#stripKey(prevKv) }),
      ...(prevKvs && { prevKvs: prevKvs.map((kv) => this.#stripKey(kv)) }),
      ...(responses && {
        responses: responses.map(({ response: one }) => ({
          response: one && { case: one.case, value: this.#strip(one.value) },
        })),
      }),
    };
  }

  #stripKey(kv: KeyValue): KeyValue {
    return { ...kv, key: kv.key.subarray(this.#prefix.length) };
  }
}
