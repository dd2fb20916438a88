import { type Backoff, backoffMs } from '../lib/backoff.js';
import { DESCRIBE_TIMEOUT_MS, hasCluster, type Survey } from './survey.js';

/** The delay between two surveys while a process waits. */
export const SURVEY_BACKOFF: Backoff = { firstMs: 50, maxMs: 500 };
/**
 * The upper limit for the timeout of a survey. On a busy machine, connecting can take this long
 * when many replicas all query each other.
 */
const MAX_DESCRIBE_TIMEOUT_MS = 8_000;
/**
 * While a cluster has no leader, the delay between two surveys is at least this many times as long
 * as the last survey. On a busy machine, the surveys of many waiting replicas would otherwise take
 * the CPU time that the voters need to finish an election.
 */
const ELECTION_PAUSE_FACTOR = 3;
/** The limit for that delay. A survey can seem very long if the process is suspended during it. */
const MAX_ELECTION_PAUSE_MS = 8_000;

/** Derives the timing of a joining process's next survey from its earlier surveys. */
export class SurveyPacing {
  /** How long the next survey waits for each answer. */
  timeoutMs = DESCRIBE_TIMEOUT_MS;
  /** The delay before the next survey. */
  pauseMs = 0;
  /** Whether the last survey was incomplete, although the one before it was not. */
  isFirstIncomplete = false;
  #retries = 0;
  #previousGaps: readonly string[] = [];

  /** @param surveyMs how long the survey has taken */
  onSurvey({ answers, gaps }: Survey, surveyMs: number): void {
    const members = answers.filter(hasCluster);
    // A bootstrap needs an answer from every replica, so a replica that is always slower than the
    // timeout would prevent it. Double the timeout if the same address fails twice in a row. A
    // single timeout is more likely a lost message, for which waiting longer does not help.
    if (members.length > 0) {
      this.timeoutMs = DESCRIBE_TIMEOUT_MS;
    } else if (surveyMs >= this.timeoutMs && gaps.some((gap) => this.#previousGaps.includes(gap))) {
      this.timeoutMs = Math.min(2 * this.timeoutMs, MAX_DESCRIBE_TIMEOUT_MS);
    }
    this.isFirstIncomplete = gaps.length > 0 && this.#previousGaps.length === 0;
    this.#previousGaps = gaps;

    const isElecting = members.length > 0 && members.every(({ cluster }) => cluster.isLeaderless);
    const electionPauseMs = Math.min(ELECTION_PAUSE_FACTOR * surveyMs, MAX_ELECTION_PAUSE_MS);
    const usualPauseMs = backoffMs(SURVEY_BACKOFF, this.#retries++);
    this.pauseMs = Math.max(usualPauseMs, isElecting ? electionPauseMs : 0);
  }
}
