import { Admission } from '../admission/admission.js';
import { TurnScheduler } from '../admission/turn-scheduler.js';
import { COMMAND_VERSION } from '../kv/commands.js';
import type { MemberRecord } from '../kv/members.js';
import type { KvStateMachine } from '../kv/state-machine.js';
import type { RaftStatus } from '../raft/status.js';
import type { Environment } from './environment.js';
import { MemberError, OVERLOADED } from './errors.js';
import {
  DEFAULT_MAX_LEARNERS,
  DEFAULT_SLOW_APPLY_MS,
  DEFAULT_TOKEN_TTL_MS,
  type MemberOptions,
  requestTimeoutMs,
  type Tuning,
} from './options.js';

/** The state machine without the methods that change it. */
export type KvReader = Omit<
  KvStateMachine,
  | 'bootstrapMembers'
  | 'applyNoop'
  | 'beginApply'
  | 'continueApply'
  | 'compactionStep'
  | 'flush'
  | 'close'
>;

/**
 * The shared state that the components of a member may read but not change. A component that
 * changes state receives the mutable object as a separate dependency.
 */
export interface MemberContext extends LocalContext {
  /**
   * The term, the leader and the commit index. All background loops end when `isStopped` is set.
   */
  readonly consensus: RaftStatus;
  /**
   * Returns the current state machine. Call this again after each `await`, because a snapshot may
   * have replaced the state machine.
   */
  readonly kv: () => KvReader;
  /**
   * Returns the member list as of the last applied entry. The list is empty while the key space is
   * empty or damaged.
   */
  readonly members: () => readonly MemberRecord[];
  readonly lastApplied: () => number;
}

/**
 * The part of the context that exists before the Raft node is created: the options with their
 * defaults, and the environment.
 */
export type LocalContext = Readonly<ReturnType<typeof localContext>>;

export function localContext(
  options: MemberOptions,
  {
    clock,
    wallClock = () => clock.now(),
    random,
    logger,
    peerClient,
  }: Pick<Environment, 'clock' | 'wallClock' | 'random' | 'logger' | 'peerClient'>,
) {
  const timing = {
    clock,
    scheduler: new TurnScheduler(clock),
    requestTimeoutMs: requestTimeoutMs(options),
  };
  const timeout = new MemberError('MEMBER_TIMEOUT', 'the request did not start in time');
  const tuning: Tuning = options.tuning ?? {};
  return {
    tokenTtlMs: DEFAULT_TOKEN_TTL_MS,
    strictReconfigCheck: true,
    maxLearners: DEFAULT_MAX_LEARNERS,
    reserveBytes: 0,
    slowApplyMs: DEFAULT_SLOW_APPLY_MS,
    ...options,
    tuning,
    ...timing,
    admission: new Admission({ ...timing, refusal: OVERLOADED, timeout }),
    wallClock,
    random,
    logger,
    peerClient: peerClient ?? null,
    electionTimeoutMs: options.raft.electionTimeoutMs,
    heartbeatIntervalMs: options.raft.heartbeatIntervalMs,
    /** The version of the commands that this member understands. */
    commandVersion: tuning.commandVersion ?? COMMAND_VERSION,
  };
}
