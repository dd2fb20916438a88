import type { MemberId } from '../raft/messages.js';
import type { Introduction } from '../rpc/generated/raftkv.raft.js';
import type { CallStatus } from '../rpc/handlers.js';

/**
 * Decides which connections between members may be used. Each end introduces itself in its first
 * message, and the caller goes first. The rules are in src/lifecycle/handshake.ts.
 */
export interface Handshake {
  introduce(peer: MemberId, isForEntries: boolean): Introduction;
  /** Checks the introduction of a caller. Never rejects. */
  answer(introduction: Introduction, caller: Caller): Promise<HandshakeAnswer>;
  /**
   * Checks the introduction of a peer that this member has called. Returns null if the peer is
   * accepted, and otherwise the status with which to close the connection.
   */
  checkAnswer(introduction: Introduction): CallStatus | null;
  /** Called when a peer has closed this member's connection during the handshake. */
  onRefused(peer: MemberId, reason: string): void;
  /** Returns why a request on an open connection is refused, or null if it is allowed. */
  checkRequest(peer: MemberId): string | null;
}

/** What the transport knows about a caller. */
export interface Caller {
  /**
   * Checks that the caller's certificate is valid for a member with these URLs, or for any member
   * if they are null. Returns the reason if the check fails, and otherwise null.
   */
  checkCertificate(peerURLs: readonly string[] | null): string | null;
  /**
   * Whether the process identified by the caller's member ID and `incarnationId` still answers
   * requests.
   */
  isRunning(incarnationId: bigint): Promise<boolean>;
}

export interface HandshakeAnswer {
  /** This member's own introduction. If present, it is sent to the caller before any refusal. */
  readonly introduction?: Introduction;
  /** The status with which to close a refused connection. Absent if the caller is accepted. */
  readonly refusal?: CallStatus | undefined;
}
