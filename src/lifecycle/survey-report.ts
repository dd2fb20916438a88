import { formatId } from '../lib/ids.js';
import type { LimitedLog } from '../lib/logger.js';
import type { Member } from '../member/member.js';
import type { Stay } from './decision.js';

const MAX_REPORTED_GAPS = 8;

/** Writes the problems that surveys find to the log and to the member's status. */
export class SurveyReport {
  /**
   * Whether the last routine survey got an answer from all addresses, and found no new problem that
   * the next survey must confirm.
   */
  isCalm = false;
  /** The latest gaps that routine surveys have found since the last survey without any. */
  #gaps: readonly string[] = [];
  /** The members that the last routine survey did not discover. */
  #undiscovered: readonly bigint[] = [];

  constructor(
    private readonly member: Member,
    private readonly log: LimitedLog,
  ) {}

  onMemberAdded(): void {
    this.isCalm = false;
    this.member.reporter.discoveryGaps = [];
  }

  onSurvey({ outdatedRepair, otherLeader, removalKnownBy }: Stay, gaps: readonly string[]): void {
    const { member, log } = this;
    if (outdatedRepair) {
      const remedy = 'see docs/how-to/runbooks.md, "A repair with outdated users"';
      log.error(
        'outdated repair',
        { url: outdatedRepair.url, remedy },
        'ignoring a repair by a member that had missed changes to users and roles',
      );
    }
    if (otherLeader) {
      log.error(
        'other cluster',
        { url: otherLeader.url, clusterId: formatId(member.clusterId) },
        'the cluster of this member has no majority, and a replica belongs to another cluster. ' +
          'To join that cluster, restart this member with an empty data directory',
      );
    }
    member.repair.removalKnownBy = removalKnownBy;
    member.repair.gaps = gaps.slice(0, MAX_REPORTED_GAPS);
  }

  /**
   * Reports the result of a routine survey. Each member reports problems with its own `--join`
   * option, because they would affect the next bootstrap.
   *
   * If the survey finds a second cluster (a split brain), the leader reports that too. Both
   * clusters keep running, because only an operator can choose between them.
   */
  onRoutineSurvey({ undiscovered, secondCluster }: Stay, gaps: readonly string[]): void {
    const { member, log } = this;
    // A problem is reported only if two surveys find it, because a replica that does not answer may
    // still be starting. Gaps do not count while a member is down, because it may cause them.
    const counted =
      member.reporter.disconnectedIds.length > 0 ? [] : gaps.slice(0, MAX_REPORTED_GAPS);
    member.reporter.discoveryGaps = counted.filter((gap) => this.#gaps.includes(gap));
    this.#gaps = counted.length > 0 ? [...counted, ...this.#gaps.slice(0, MAX_REPORTED_GAPS)] : [];
    // If some discovered addresses did not answer, do not report any member as missing from
    // discovery. A member that seems to be missing may be at one of those addresses.
    const absent = gaps.length > 0 ? [] : undiscovered;
    const lacking = absent.filter((id) => this.#undiscovered.includes(id));
    this.#undiscovered = absent;
    member.reporter.undiscoveredIds = lacking;
    this.isCalm = gaps.length === 0 && lacking.length === undiscovered.length;
    if (lacking.length > 0) {
      const fields = { members: lacking.map(formatId) };
      log.warn(
        'undiscovered',
        fields,
        'some members cannot be found through --join; add their addresses to --join',
      );
    }
    if (!member.isLeader) return;
    member.reporter.secondClusterUrl = secondCluster?.url ?? '';
    if (secondCluster === undefined) return;
    log.error(
      'second cluster',
      { url: secondCluster.url, otherClusterId: formatId(secondCluster.cluster.clusterId) },
      'discovery shows a second cluster; see docs/how-to/self-managed.md, "A second cluster"',
    );
  }
}
