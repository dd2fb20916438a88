import type { MemberChange } from '../../src/kv/member-changes.js';

/**
 * A change that concerns a single member. This covers every kind of change except `moveVotes`,
 * which only the leader itself proposes.
 */
export type ChangeOfOne = Extract<MemberChange, { readonly id: bigint }>;
