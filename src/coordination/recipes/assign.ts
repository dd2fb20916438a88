import { is, rule, type Rules } from '../../lib/options.js';
import { checkArgument, checkCall } from '../arguments.js';
import type { CloseOptions } from '../closing.js';
import type { Context } from '../context.js';
import { badArgument } from '../errors.js';
import { Lease } from '../lease.js';
import { type AssignedItem, ItemOwner } from './item-owner.js';
import { type Item, toItems } from './shares.js';
import { callBack, Participant } from './work.js';

/**
 * The number of items is limited for two reasons. Each round of rebalancing reads all items. And
 * when a replica's lease ends, the cluster deletes the keys of all its items at once, which delays
 * other requests.
 */
const MAX_ITEMS = 20_000;
const MAX_ITEM_LENGTH = 1_000;

/** The options of {@link Coordinator.assign}. */
export interface AssignOptions {
  /**
   * How long the items of a crashed replica stay unassigned, in milliseconds. The server enforces a
   * minimum. Default: 10,000.
   */
  readonly ttlMs?: number | undefined;
  /**
   * Receives the same errors as the coordinator's logger. It is called when:
   * - the work on an item throws;
   * - another program has written an item's key;
   * - the cluster refuses a request. In this case, `item` is undefined.
   *
   * Failed work and refused requests are retried after a backoff.
   */
  readonly onError?: ((error: Error, item: string | undefined) => void) | undefined;
}

const ASSIGN: Rules<AssignOptions> = { ttlMs: is.positive, onError: is.function };

const ITEMS = rule(
  'an array or another iterable of strings',
  (value) => typeof value === 'object' && Symbol.iterator in Object(value),
);
/**
 * The rule for the name of an item. It rejects lone UTF-16 surrogates, because UTF-8 cannot encode
 * them and the cluster would return a different character.
 */
const ITEM = rule(
  `a well-formed string of at most ${MAX_ITEM_LENGTH} characters`,
  (value) => typeof value === 'string' && value.length <= MAX_ITEM_LENGTH && value.isWellFormed(),
);

/**
 * Represents this replica's participation in `assign`. The replica works on its share of the items
 * until this object is closed.
 */
export class Assignment implements AsyncDisposable {
  readonly #runner: AssignRunner;

  /** @internal */
  constructor(
    context: Context,
    name: string,
    items: Iterable<string>,
    work: (assigned: AssignedItem) => unknown,
    options: AssignOptions = {},
  ) {
    checkCall('assign', { name, work }, options, ASSIGN);
    this.#runner = new AssignRunner(context, name, checkedItems(items), work, options);
  }

  /** The items that this replica owns now, excluding items whose signal has fired. */
  get owned(): string[] {
    return this.#runner.owner?.owned ?? [];
  }

  /**
   * Replaces this replica's list of items. An item stays part of the assignment while it is on any
   * replica's list.
   */
  update(items: Iterable<string>): void {
    this.#runner.items = checkedItems(items);
    this.#runner.owner?.wake();
  }

  /**
   * Aborts all work that this replica is running. Each item is released as soon as the work on that
   * item has ended. It waits for the work as {@link Coordinator.close} does.
   */
  close(options?: CloseOptions): Promise<void> {
    return this.#runner.close(options);
  }

  /** Calls {@link Assignment.close}. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

function checkedItems(items: Iterable<string>): Item[] {
  checkArgument('the items of assign', items, ITEMS);
  const names = [...items];
  if (names.length > MAX_ITEMS) {
    throw badArgument(
      `assign accepts at most ${MAX_ITEMS} items, not ${names.length}: ` +
        'split the work into fewer, larger items',
    );
  }
  for (const name of names) checkArgument('an item of assign', name, ITEM);
  return toItems(names);
}

/**
 * Holds an assignment's long-lived state, which is kept when the replica loses its lease and
 * obtains a new one.
 */
class AssignRunner extends Participant {
  /**
   * Maps each item whose work is running to a promise that resolves when the work ends. The map
   * includes work that began under earlier leases.
   */
  readonly working = new Map<string, Promise<void>>();
  owner: ItemOwner | undefined;

  /** @param localName the name of the assignment, without the namespace prefix */
  constructor(
    context: Context,
    readonly localName: string,
    public items: readonly Item[],
    readonly work: (assigned: AssignedItem) => unknown,
    private readonly options: AssignOptions,
  ) {
    super(context, 'assignment', localName);
    this.repeat(async (operation) => {
      const lease = await Lease.grant(operation, options.ttlMs, localName);
      this.context.closing.waitFor({ name: this.name }, lease.signal);
      this.owner = new ItemOwner(this, lease);
      await this.owner.run();
    });
  }

  onFailure(err: Error, item?: string): void {
    const { context, name: assignment } = this;
    const message =
      item === undefined ? 'an assignment cannot continue for now' : 'an item has failed';
    context.logger.warn({ assignment, item, err }, message);
    callBack(context, { assignment }, () => this.options.onError?.(err, item));
  }
}
