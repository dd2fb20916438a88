import assert from 'node:assert/strict';
import { inspect } from 'node:util';
import fc from 'fast-check';
import type { Input } from '../../../src/rpc/message.js';
import type { Method } from '../../../src/rpc/service.js';
import { type Bootstrap, bootstrap, Cluster, type Program } from '../../system/cluster/harness.js';
import { type Route, Side } from './side.js';

/**
 * Something that a client does. It runs on both sides, and they must record the same. It must work
 * after any other steps.
 */
export interface Step {
  readonly title: string;
  readonly run: (side: Side) => Promise<unknown>;
}

export function step<T>(
  name: string,
  input: fc.Arbitrary<T>,
  run: (side: Side, drawn: T) => Promise<unknown>,
): fc.Arbitrary<Step> {
  return input.map((drawn) => ({
    title: `${name} ${oneLine(drawn)}`,
    run: (side) => run(side, drawn),
  }));
}

/** A step that is one call. @param adapt changes the request when the step runs */
export function send<Request, Response>(
  method: Method<Request, Response>,
  requests: fc.Arbitrary<NoInfer<Input<Request>>>,
  adapt = <T>(_side: Side, request: T) => request,
): fc.Arbitrary<Step> {
  return step(method.name, requests, (side, request) => side.call(method, adapt(side, request)));
}

/** Like `send`, with an arbitrary for each field. */
export function call<Request, Response>(
  method: Method<Request, Response>,
  fields: { [Name in keyof Request]?: NoInfer<fc.Arbitrary<Input<Request[Name]>>> } = {},
): fc.Arbitrary<Step> {
  return send(method, fc.record<object>(fields) as fc.Arbitrary<Input<Request>>);
}

function oneLine(value: unknown): string {
  return inspect(value, { depth: null, compact: true, breakLength: Infinity }).replaceAll(
    '[Object: null prototype] ',
    '',
  );
}

export interface Subject {
  readonly steps: fc.Arbitrary<Step>;
  /** The default number of sequences, and the most steps in one. */
  readonly sequences: number;
  readonly length: number;
  /** Set if the subject needs a certain cluster size. */
  readonly members?: number;
  readonly flags?: readonly string[];
  /** Set if the subject needs one kind of cluster. */
  readonly bootstrap?: Bootstrap;
  /** Runs before the first step. */
  readonly prepare?: Step['run'];
}

export interface Options {
  /** What is compared with etcd. */
  readonly program: Program;
  readonly members: number;
  readonly seed: number;
  /**
   * How long to search for a shorter sequence after a difference. Each attempt starts new clusters.
   */
  readonly shrinkMs: number;
}

interface Run {
  readonly sides: Side[];
  readonly transcript: string[];
}

/**
 * Runs one random sequence on two new clusters.
 *
 * @returns method and status of each compared call
 * @throws Error with the shortest sequence that was found to show a difference
 */
export async function compare(
  subject: Subject,
  { seed, shrinkMs, ...options }: Options,
): Promise<string[]> {
  const { members = options.members, flags = [], prepare } = subject;
  // A single member elects itself, so a longer timeout would only cost time.
  const cluster = {
    members,
    bootstrap: subject.bootstrap ?? bootstrap,
    extraArgs: flags,
    ...(members === 1 ? { electionTimeoutMs: 100 } : {}),
  };
  const route = fc.record<Route>({
    member: fc.nat(members - 1),
    gateway: fc.oneof(
      { weight: 3, arbitrary: fc.constant(undefined) },
      fc.constantFrom('v3', 'v3beta'),
    ),
  });
  const command = fc.tuple(subject.steps, route).map((drawn) => ({
    check: () => true,
    run: (_model: object, run: Run) => runStep(run, ...drawn),
  }));
  let outcomes: string[] = [];
  let deadline = Infinity;
  const sequence = fc.commands<object, Run, false>([fc.noShrink(command)], {
    maxCommands: subject.length,
    size: 'max',
  });
  const property = fc.asyncProperty(sequence, async (commands) => {
    if (performance.now() >= deadline) return;
    const run: Run = { sides: [], transcript: [] };
    try {
      for (const program of ['etcd', options.program] as const) {
        run.sides.push(new Side(await Cluster.start({ program, ...cluster })));
      }
      for (const side of run.sides) await side.identifyMembers();
      if (prepare) await runStep(run, { title: 'prepare', run: prepare }, {});
      await fc.asyncModelRun(() => ({ model: {}, real: run }), commands);
      outcomes = run.sides[0]?.outcomes ?? [];
    } catch (error) {
      deadline = Math.min(deadline, performance.now() + shrinkMs);
      throw new Error([...run.transcript, String(error)].join('\n'), { cause: error });
    } finally {
      await Promise.all(run.sides.map((side) => side.destroy()));
    }
  });
  const { failed, errorInstance } = await fc.check(property, { seed, numRuns: 1, unbiased: true });
  if (failed) throw errorInstance;
  return outcomes;
}

async function runStep(
  { sides, transcript }: Run,
  { title, run }: Step,
  route: Route,
): Promise<void> {
  transcript.push(`${title} ${oneLine(route)}`);
  const [left = [], right = []] = await Promise.all(
    sides.map(async (side) => {
      side.route = route;
      await side.catchUp();
      await run(side);
      const ended = side.cluster.members.find((member) => !member.isRunning);
      if (ended) throw new Error(`${ended.program} has ended:\n${ended.log.slice(-2000)}`);
      return side.takeRecords();
    }),
  );
  const at = [...left, undefined].findIndex((record, index) => record !== right[index]);
  assert.ok(at < 0, `call ${at + 1} of this step differs\nleft:  ${left[at]}\nright: ${right[at]}`);
}
