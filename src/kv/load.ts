import { type Alarm, decodeAlarmRecord } from './alarms.js';
import { type AuthRecord, decodeAuthRecord } from './auth/auth-store.js';
import { contentOf, withChecksum } from './checksum.js';
import { DamagedStoreError, NewerStoreError } from './errors.js';
import { KeyHistory, KeyIndex } from './key-index.js';
import type { Key } from './key.js';
import { decodeLeaseRecord, type LeaseRecord, NO_LEASE } from './lease-table.js';
import { decodeMemberRecord, type LoadedMembers, type MemberRecord } from './members.js';
import { FIRST_REVISION, NEVER_COMPACTED } from './mvcc.js';
import type { KvStore, KvWrite, Revision, Table } from './ports.js';
import { damagedRevision, decodeRecord, decodeRevision, storedBytes } from './revision-store.js';
import type { StoredKeyValue } from './wire/key-value.js';

/** The result of loadIndex(). */
export interface LoadedIndex {
  readonly index: KeyIndex;
  /** The size of all records. */
  readonly bytes: number;
  /** The lease of each existing key that has one. */
  readonly attachments: ReadonlyMap<Key, bigint>;
}

/**
 * Reads all revisions and builds the index. Detects damaged records by their checksums. Detects missing records by their number, by
 * gaps between revisions, and by changes that do not fit the previous change of the key.
 *
 * @throws DamagedStoreError
 */
export async function loadIndex(store: KvStore, state: StateRecord): Promise<LoadedIndex> {
  const builder = new IndexBuilder(state);
  for await (const page of store.scan('revision')) {
    for (const [key, record] of page) {
      const { main, sub } = decodeRevision(key);
      builder.add(main, sub, decodeRecord(record, main, sub), storedBytes(record));
    }
  }
  return builder.finish();
}

/** @throws DamagedStoreError */
export async function loadMembers(store: KvStore, state: StateRecord): Promise<LoadedMembers> {
  const members = new Map<bigint, MemberRecord>();
  const removed = new Set<bigint>();
  for await (const page of store.scan('member')) {
    for (const [key, record] of page) {
      const member = decodeMemberRecord(key, record);
      if (typeof member === 'bigint') removed.add(member);
      else members.set(member.id, member);
    }
  }
  checkRecordCount('member', members.size + removed.size, state.memberRecords);
  return { members, removed, commandVersion: state.commandVersion };
}

/** @throws DamagedStoreError */
export async function loadLeases(store: Pick<KvStore, 'scan'>, state: StateRecord): Promise<readonly LeaseRecord[]> {
  const leases: LeaseRecord[] = [];
  for await (const page of store.scan('lease')) {
    for (const [key, record] of page) leases.push(decodeLeaseRecord(key, record));
  }
  checkRecordCount('lease', leases.length, state.leaseRecords);
  return leases;
}

/** @throws DamagedStoreError */
export async function loadAuth(store: Pick<KvStore, 'scan'>, state: StateRecord): Promise<readonly AuthRecord[]> {
  const records: AuthRecord[] = [];
  for await (const page of store.scan('auth')) {
    for (const [key, record] of page) records.push(decodeAuthRecord(key, record));
  }
  checkRecordCount('auth', records.length, state.authRecords);
  return records;
}

/** @throws DamagedStoreError */
export async function loadAlarms(store: KvStore, state: StateRecord): Promise<readonly Alarm[]> {
  const alarms: Alarm[] = [];
  for await (const page of store.scan('alarm')) {
    for (const [key, record] of page) alarms.push(decodeAlarmRecord(key, record));
  }
  checkRecordCount('alarm', alarms.length, state.alarmRecords);
  return alarms;
}

export function checkRecordCount(table: Table, found: number, expected: number): void {
  if (found === expected) return;
  throw new DamagedStoreError(table, 'all', `found ${found} records, expected ${expected}`);
}

class IndexBuilder {
  readonly #state: StateRecord;
  readonly #index = new KeyIndex();
  /** The last revision that was checked. The next one must follow it without a gap. */
  #last: Revision;
  #count = 0;
  #bytes = 0;
  readonly #attachments = new Map<Key, bigint>();

  constructor(state: StateRecord) {
    this.#state = state;
    this.#last = { main: Math.max(state.compactRevision, FIRST_REVISION), sub: 0 };
  }

  add(main: number, sub: number, kv: StoredKeyValue, bytes: number): void {
    this.#count++;
    this.#bytes += bytes;
    this.#checkOrder(main, sub);
    const problem = this.#append(main, sub, kv, bytes);
    if (problem !== null) throw damagedRevision(main, sub, problem);
  }

  finish(): LoadedIndex {
    const { revision, revisionRecords } = this.#state;
    if (this.#last.main !== revision) throw damagedRevision(this.#last.main + 1, 0, 'the record is missing');
    checkRecordCount('revision', this.#count, revisionRecords);
    return { index: this.#index, bytes: this.#bytes, attachments: this.#attachments };
  }

  /** Above the compact revision, no revision may be missing. Below it, compaction has removed some. */
  #checkOrder(main: number, sub: number): void {
    const { compactRevision, revision } = this.#state;
    if (main > revision)
      throw damagedRevision(main, sub, `the record is newer than the store, which is at ${revision}`);
    if (main <= compactRevision) return;
    const last = this.#last;
    const follows = (main === last.main && sub === last.sub + 1) || (main === last.main + 1 && sub === 0);
    if (!follows) throw damagedRevision(main, sub, `expected the record after ${last.main}.${last.sub}`);
    this.#last = { main, sub };
  }

  /** Returns the problem if the change does not fit the history of its key; otherwise null. */
  #append(main: number, sub: number, kv: StoredKeyValue, bytes: number): string | null {
    const history = this.#index.find(kv.key);
    const isDeletion = kv.version === 0;
    if (history === undefined) {
      const isFirst = kv.version === 1 && kv.createRevision === main;
      if (!isFirst && main > this.#state.compactRevision) return 'the earlier history of its key is missing';
      this.#index.insert(kv.key, new KeyHistory(main, sub, kv.createRevision, kv.version, bytes));
    } else {
      const { newest } = history;
      const follows =
        isDeletion || history.isLive
          ? history.isLive && (isDeletion || isNextVersion(history, newest, kv))
          : kv.version === 1 && kv.createRevision === main;
      if (!follows) return 'the record does not fit the earlier history of its key';
      if (!history.isLive) this.#index.setLive(kv.key, true);
      history.append(main, sub, kv.createRevision, kv.version, bytes);
    }
    if (isDeletion) this.#index.setLive(kv.key, false);
    if (kv.lease !== NO_LEASE) this.#attachments.set(kv.key, kv.lease);
    else if (this.#attachments.size > 0) this.#attachments.delete(kv.key);
    return null;
  }
}

function isNextVersion(history: KeyHistory, newest: number, kv: StoredKeyValue): boolean {
  return kv.version === history.version(newest) + 1 && kv.createRevision === history.create(newest);
}

/** The position and the record counts of the store. Written in the same batch as the changes, so they always match. */
export interface StateRecord {
  readonly appliedIndex: number;
  readonly appliedTerm: number;
  readonly revision: number;
  /** The compact revision that clients see. */
  readonly compactRevision: number;
  /** The last compaction that has removed all its revisions. */
  readonly finishedCompactRevision: number;
  /** Records in the table `revision`. */
  readonly revisionRecords: number;
  /** Records in the table `member`. */
  readonly memberRecords: number;
  /** Records in the table `lease`. */
  readonly leaseRecords: number;
  /** Records in the table `auth`. */
  readonly authRecords: number;
  /** Records in the table `alarm`. */
  readonly alarmRecords: number;
  /** See MemberTable.commandVersion. */
  readonly commandVersion: number;
}

export const FRESH_STATE: StateRecord = {
  appliedIndex: 0,
  appliedTerm: 0,
  revision: FIRST_REVISION,
  compactRevision: NEVER_COMPACTED,
  finishedCompactRevision: NEVER_COMPACTED,
  revisionRecords: 0,
  memberRecords: 0,
  leaseRecords: 0,
  authRecords: 0,
  alarmRecords: 0,
  commandVersion: 1,
};

/** Records in all tables, including the state record itself. */
export function totalRecords(state: StateRecord): number {
  const { revisionRecords, memberRecords, leaseRecords, authRecords, alarmRecords } = state;
  return revisionRecords + memberRecords + leaseRecords + authRecords + alarmRecords + 1;
}

/*
 * In the table `meta`, under `state`, after a checksum:
 *
 *   offset  size  field
 *        0     1  version of the format of all tables
 *        1    88  the eleven numbers of StateRecord in their order, 8 bytes each, big-endian. The two compact revisions are
 *                 stored plus one
 *
 * Older formats have fewer numbers; the missing ones are 0. Format 1 has no leases, format 2 no users, format 3 no alarms,
 * format 4 no command version.
 */
const KEY = Buffer.from('state');
const FORMAT = 5;
const NUMBERS_AT = 1;
const NUMBER_BYTES = 8;
const NUMBERS_OF_FORMAT: readonly number[] = [0, 7, 8, 9, 10, 11];

export function stateWrite(state: StateRecord): KvWrite {
  const numbers = [
    state.appliedIndex,
    state.appliedTerm,
    state.revision,
    state.compactRevision + 1,
    state.finishedCompactRevision + 1,
    state.revisionRecords,
    state.memberRecords,
    state.leaseRecords,
    state.authRecords,
    state.alarmRecords,
    state.commandVersion,
  ];
  const content = Buffer.alloc(NUMBERS_AT + numbers.length * NUMBER_BYTES);
  content[0] = FORMAT;
  for (const [position, number] of numbers.entries()) {
    content.writeBigUInt64BE(BigInt(number), NUMBERS_AT + position * NUMBER_BYTES);
  }
  return { table: 'meta', key: KEY, value: withChecksum(content) };
}

/** Null: the store is empty. @throws DamagedStoreError, NewerStoreError when a newer version has written the store */
export function readState(store: Pick<KvStore, 'get'>): StateRecord | null {
  const record = store.get('meta', KEY);
  if (record === undefined) return null;
  const content = contentOf(record);
  if (content === null) throw new DamagedStoreError('meta', 'state', 'the checksum does not match');
  const format = content[0] ?? 0;
  const count = NUMBERS_OF_FORMAT[format] ?? 0;
  if (count === 0 || content.length !== NUMBERS_AT + count * NUMBER_BYTES) {
    throw new NewerStoreError(
      `the key space has format ${format}, this build reads up to format ${FORMAT}; start the build that wrote it, nothing has been changed`,
    );
  }
  const number = (position: number): number =>
    position < count ? Number(content.readBigUInt64BE(NUMBERS_AT + position * NUMBER_BYTES)) : 0;
  return {
    appliedIndex: number(0),
    appliedTerm: number(1),
    revision: number(2),
    compactRevision: number(3) - 1,
    finishedCompactRevision: number(4) - 1,
    revisionRecords: number(5),
    memberRecords: number(6),
    leaseRecords: number(7),
    authRecords: number(8),
    alarmRecords: number(9),
    commandVersion: Math.max(1, number(10)),
  };
}
