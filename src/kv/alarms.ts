import { AlarmResponse, type TxnRequest } from '../rpc/generated/etcdserverpb.js';
import { Alarm as AlarmCommand } from '../rpc/generated/raftkv.commands.js';
import type { AutomaticRestore } from '../rpc/generated/raftkv.store.js';
import { COMMANDS } from './command-table.js';
import type { CommandKind } from './commands.js';
import { KvError } from './errors.js';
import type { KvWrite } from './ports.js';
import { hasPut } from './txn.js';

/**
 * See AlarmType in proto/rpc.proto. In a request to list alarms, the type `none` selects all alarms
 * that block writes: NOSPACE and CORRUPT.
 */
export const AlarmType = { none: 0, noSpace: 1, corrupt: 2, restored: 100, diverged: 101 } as const;
export type AlarmType = (typeof AlarmType)[keyof typeof AlarmType];

/** etcd's AlarmAction. */
export const AlarmAction = { get: 0, activate: 1, deactivate: 2 } as const;

export interface Alarm {
  readonly memberId: bigint;
  readonly type: AlarmType;
  /**
   * True if the member raised the alarm automatically because it ran out of space. The member also
   * clears such an alarm automatically. All other alarms stay active until an operator disarms
   * them.
   */
  readonly isAutomatic: boolean;
}

/**
 * An etcdserverpb.AlarmRequest. Its action and type may have values that this version of raftkv
 * does not know.
 */
export interface AlarmRequest {
  readonly action: number;
  readonly memberId: bigint;
  readonly type: number;
}

/**
 * Encodes the request for a command of the kind `CommandKind.alarm`.
 *
 * @param isAutomatic see `Alarm.isAutomatic`
 */
export function encodeAlarmCommand(request: AlarmRequest, isAutomatic: boolean): Buffer {
  return AlarmCommand.encode({ ...request, isAutomatic });
}

/** Encodes an AlarmResponse without its header. */
export function encodeAlarms(alarms: readonly Alarm[]): Buffer {
  return AlarmResponse.encode({
    alarms: alarms.map(({ memberId, type }) => ({ memberID: memberId, alarm: type })),
  });
}

function stopsWrites(type: number): boolean {
  return type === AlarmType.noSpace || type === AlarmType.corrupt;
}

function isAlarmType(type: number): type is AlarmType {
  return stopsWrites(type) || type === AlarmType.diverged;
}

/*
 * A key in the table `alarm` is the type (1 byte) followed by the member id (8 bytes, big-endian).
 * The value is the flag `isAutomatic` (1 byte).
 */
const KEY_BYTES = 9;

export function encodeAlarmKey({ type, memberId }: Pick<Alarm, 'type' | 'memberId'>): Buffer {
  const key = Buffer.allocUnsafe(KEY_BYTES);
  key.writeUInt8(type, 0);
  key.writeBigUInt64BE(memberId, 1);
  return key;
}

function encodeAlarmRecord(alarm: Alarm): Buffer {
  return Buffer.of(alarm.isAutomatic ? 1 : 0);
}

export function decodeAlarmRecord(key: Buffer, record: Buffer): Alarm {
  return {
    type: key[0] as Alarm['type'],
    memberId: key.readBigUInt64BE(1),
    isAutomatic: record[0] === 1,
  };
}

export function noSpace(): KvError {
  return new KvError(
    'KV_NO_SPACE',
    'the alarm NOSPACE is active; delete keys that you do not need, and compact the history',
  );
}

const RESTORED: Alarm = { memberId: 0n, type: AlarmType.restored, isAutomatic: false };

/** The active alarms. */
export class AlarmTable {
  readonly #alarms = new Map<string, Alarm>();
  readonly #changed = new Map<string, KvWrite>();

  /**
   * @param automaticRestore the restore that raised the alarm RESTORED, or undefined if that alarm
   *   is not active. Unlike the other alarms, RESTORED is stored in the StateRecord.
   */
  constructor(
    alarms: readonly Alarm[],
    public automaticRestore?: AutomaticRestore,
  ) {
    for (const alarm of alarms) this.#alarms.set(mapKey(alarm), alarm);
  }

  /** Returns the active alarms that `type` selects, sorted by type and then by member id. */
  list(type: number = AlarmType.none): readonly Alarm[] {
    if (type === AlarmType.restored) return this.automaticRestore ? [RESTORED] : [];
    const all = [...this.#alarms.values()].sort((a, b) =>
      encodeAlarmKey(a).compare(encodeAlarmKey(b)),
    );
    if (type === AlarmType.none) return all.filter((alarm) => stopsWrites(alarm.type));
    return all.filter((alarm) => alarm.type === type);
  }

  find(type: AlarmType, memberId: bigint): Alarm | null {
    return this.#alarms.get(mapKey({ type, memberId })) ?? null;
  }

  has(type: AlarmType): boolean {
    for (const alarm of this.#alarms.values()) if (alarm.type === type) return true;
    return false;
  }

  /**
   * Rejects commands that an active alarm forbids. For transactions see also `admitTxn`.
   *
   * @throws KvError KV_NO_SPACE, KV_CORRUPT
   */
  admit(kind: CommandKind): void {
    if (this.#alarms.size === 0) return;
    const { refusedDuring } = COMMANDS[kind];
    if (refusedDuring.includes('corrupt') && this.has(AlarmType.corrupt)) {
      throw new KvError(
        'KV_CORRUPT',
        'the members have different data; writes are rejected until the alarm CORRUPT is disarmed',
      );
    }
    if (refusedDuring.includes('noSpace') && this.has(AlarmType.noSpace)) throw noSpace();
  }

  /** @throws KvError KV_NO_SPACE */
  admitTxn(txn: TxnRequest): void {
    if (this.#alarms.size > 0 && this.has(AlarmType.noSpace) && hasPut(txn)) throw noSpace();
  }

  /** Executes `CommandKind.alarm`. @returns AlarmResponse without its header */
  execute(request: Buffer): Buffer {
    const { action, memberId, type, isAutomatic } = AlarmCommand.decode(request);
    if (action === AlarmAction.get) return encodeAlarms(this.list(type));
    if (action === AlarmAction.deactivate && type === AlarmType.restored) {
      const disarmed = this.list(type);
      this.automaticRestore = undefined;
      return encodeAlarms(disarmed);
    }
    if (!isAlarmType(type)) return encodeAlarms([]);
    const known = this.find(type, memberId);
    if (action === AlarmAction.activate) {
      const alarm = known ?? { type, memberId, isAutomatic };
      if (known === null) this.#set(alarm, encodeAlarmRecord(alarm));
      return encodeAlarms([alarm]);
    }
    // A request that a member sends automatically can clear only an alarm that was raised
    // automatically. An operator can clear any alarm.
    const mayClear =
      action === AlarmAction.deactivate && known !== null && (known.isAutomatic || !isAutomatic);
    if (mayClear) this.#set(known, null);
    return encodeAlarms(mayClear ? [known] : []);
  }

  #set(alarm: Alarm, value: Buffer | null): void {
    const name = mapKey(alarm);
    if (value === null) this.#alarms.delete(name);
    else this.#alarms.set(name, alarm);
    this.#changed.set(name, { table: 'alarm', key: encodeAlarmKey(alarm), value });
  }

  /** Returns the changes since the last call, to be written to the store. */
  takeWrites(): KvWrite[] {
    const writes = [...this.#changed.values()];
    this.#changed.clear();
    return writes;
  }
}

function mapKey(alarm: Pick<Alarm, 'type' | 'memberId'>): string {
  return encodeAlarmKey(alarm).toString('hex');
}
