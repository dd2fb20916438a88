import type {
  JoiningDecision,
  JoiningState,
  MemberDecision,
  MemberState,
  Policy,
  UnusableDecision,
  UnusableState,
} from './decision.js';
import { decideSelfManaged } from './joining-rules.js';
import { decideForMember, decideForUnusableData } from './member-rules.js';
import { decideStatic } from './static-rules.js';
import type { Survey } from './survey.js';

/**
 * What a process does next, given its own state and the answers of the others. It reads no clock,
 * disk or network.
 *
 * @throws MemberError or ConfigError if a process without data can never start
 */
export function decide(state: JoiningState, found: Survey, policy: Policy): JoiningDecision;
export function decide(state: MemberState, found: Survey, policy: Policy): MemberDecision;
export function decide(state: UnusableState, found: Survey, policy: Policy): UnusableDecision;
export function decide(
  state: JoiningState | MemberState | UnusableState,
  found: Survey,
  policy: Policy,
): JoiningDecision | MemberDecision | UnusableDecision {
  switch (state.name) {
    case 'joining':
      return policy.kind === 'static'
        ? decideStatic(state, found, policy)
        : decideSelfManaged(state, found, policy);
    case 'member':
      return decideForMember(state, found, policy);
    case 'unusable':
      return decideForUnusableData(state, found, policy);
  }
}
