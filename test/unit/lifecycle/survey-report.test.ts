import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { LimitedLog } from '../../../src/lib/logger.js';
import type { Stay } from '../../../src/lifecycle/decision.js';
import { SurveyReport } from '../../../src/lifecycle/survey-report.js';
import { contextWith } from '../member/context.js';
import { startLeader } from '../member/support.js';

const STAY = { undiscovered: [] } as Partial<Stay> as Stay;

/** Reports one survey for each list of gaps, and returns the reporter of the member's status. */
async function afterSurveys(t: TestContext, isConnected: boolean, ...surveys: string[][]) {
  const peerClient = { callPeer: async () => null, isConnected: () => isConnected };
  const { member } = await startLeader(t, {}, { peerClient }, [1n, 2n, 3n]);
  const report = new SurveyReport(member, new LimitedLog(contextWith({}).logger));
  for (const gaps of surveys) report.onRoutineSurvey(STAY, gaps);
  return member.reporter;
}

test('does not report addresses that each miss one survey', async (t) => {
  const reporter = await afterSurveys(t, true, ['c'], [], ['a'], ['b'], ['c']);
  assert.deepEqual(reporter.describe().discoveryGaps, []);
});

test('does not count the surveys during which a member was down', async (t) => {
  const reporter = await afterSurveys(t, false, ['a'], ['a'], ['a']);
  assert.deepEqual(reporter.describe().discoveryGaps, []);
});

test('reports an address that keeps failing, in the status and in the metrics', async (t) => {
  const reporter = await afterSurveys(t, true, ['a: timeout'], ['a: no route'], ['a: timeout']);
  assert.deepEqual(reporter.describe().discoveryGaps, ['a: timeout']);
  assert.ok(reporter.findings().some(({ code }) => code === 'DISCOVERY_GAP'));
});
