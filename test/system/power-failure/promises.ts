import assert from 'node:assert/strict';
import { isDeepStrictEqual } from 'node:util';
import type { MemberOptions } from '../../../src/member/options.js';
import type { LogIndex, MemberId, Term } from '../../../src/raft/messages.js';
import type { Loaded } from '../../../src/raft/ports.js';
import type { IncarnationRecord } from '../../../src/storage/raft-store.js';

/** The index and term of a log entry. */
export type EntryId = readonly [LogIndex, Term];

/** What a recorded member reports between its system calls. */
export type Mark =
  /** The member begins to open its data. */
  | { readonly type: 'start'; readonly options: MemberOptions }
  /**
   * The next message of the member shows that it is in this term. `votedFor` null: it has not voted
   * in it, or says nothing of it.
   */
  | { readonly type: 'term'; readonly term: Term; readonly votedFor: MemberId | null }
  /**
   * A leader has sent these entries. From now on, the log may drop the entries that they replace.
   */
  | { readonly type: 'received'; readonly entries: readonly EntryId[] }
  /** The next message of the member acknowledges these entries, to a leader or to a client. */
  | { readonly type: 'stored'; readonly entries: readonly EntryId[] }
  /** The member is about to publish its incarnation with this number. */
  | { readonly type: 'publishing'; readonly incarnation: number }
  /** A small file of the data directory is about to be replaced. */
  | { readonly type: 'replacing'; readonly file: string; readonly content: Buffer }
  /** From now on, the member assumes that the file is replaced. */
  | { readonly type: 'replaced'; readonly file: string; readonly content: Buffer };

/** What a member has promised so far, and must keep after a power cut. */
export class Promises {
  /** The options with which the member must be able to start. */
  constructor(public options: MemberOptions) {}

  #term: Term = 0;
  #votedFor: MemberId | null = null;
  #incarnation = 0;
  /** The term of each acknowledged entry, until a leader may have replaced it. */
  readonly #entries = new Map<LogIndex, Term>();
  /**
   * The possible contents of each file: the old and the new one while it is being replaced. Null:
   * no file.
   */
  readonly #files = new Map<string, (Buffer | null)[]>();

  add(mark: Mark): void {
    switch (mark.type) {
      case 'start':
        this.options = mark.options;
        return;
      case 'term':
        if (mark.term > this.#term) this.#votedFor = null;
        if (mark.term >= this.#term) this.#votedFor = mark.votedFor ?? this.#votedFor;
        this.#term = Math.max(mark.term, this.#term);
        return;
      case 'received':
        return this.#mayReplace(mark.entries);
      case 'stored':
        for (const [index, term] of mark.entries) if (index > 0) this.#entries.set(index, term);
        return;
      case 'publishing':
        this.#incarnation = mark.incarnation;
        return;
      case 'replacing':
        this.#files.set(mark.file, [...(this.#files.get(mark.file) ?? [null]), mark.content]);
        return;
      case 'replaced':
        this.#files.set(mark.file, [mark.content]);
    }
  }

  #mayReplace(entries: readonly EntryId[]): void {
    const conflict = entries.find(([index, term]) => (this.#entries.get(index) ?? term) !== term);
    if (conflict === undefined) return;
    for (const index of this.#entries.keys()) if (index >= conflict[0]) this.#entries.delete(index);
  }

  /** Throws if a file has a wrong content. */
  checkFiles(read: (name: string) => Buffer | null): void {
    for (const [name, allowed] of this.#files) {
      const found = read(name);
      const isAllowed = allowed.some((content) => isDeepStrictEqual(content, found));
      assert.ok(
        isAllowed,
        `${name} is ${JSON.stringify(found?.toString('latin1', 0, 200) ?? 'gone')}`,
      );
    }
  }

  /** Throws if a member that starts with these data breaks a promise. */
  check({ hardState, snapshot, entries }: Loaded, { published }: IncarnationRecord): void {
    const { currentTerm, votedFor } = hardState;
    assert.ok(published >= this.#incarnation, `it has forgotten incarnation ${this.#incarnation}`);
    assert.ok(currentTerm >= this.#term, `it has forgotten term ${this.#term}`);
    if (currentTerm === this.#term && this.#votedFor !== null) {
      assert.equal(votedFor, this.#votedFor, `it has forgotten its vote in term ${currentTerm}`);
    }
    for (const [index, term] of this.#entries) {
      if (index <= snapshot.index) continue;
      const found = entries[index - snapshot.index - 1]?.term;
      assert.equal(found, term, `it has lost entry ${index} of term ${term}`);
    }
  }
}
