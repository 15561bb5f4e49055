/** Request and response: an echo between two processes. */
import { type Agent, type AgentSpec, Crew } from '../harness/agents.ts';
import type { LoopResult } from '../harness/closed-loop.ts';
import type { Round } from '../harness/lines.ts';
import { type Bench, type Case, costOf, memoryAlone, metered, type Place, type Run } from '../harness/run.ts';
import { untilWarm } from '../harness/warm.ts';
import type { Entry } from '../contender.ts';
import { isProgram } from '../contenders.ts';
import { type Payload, payloadText } from '../payload.ts';
import { measurePrograms } from './rpc-programs.ts';

const kiB = 1024;
const miB = kiB * kiB;

/** What is run without options: the goals' cases and each size at a load that suits it. */
const cases: readonly (readonly [Payload, number])[] = [
  [100, 1],
  [100, 64],
  [100, 1024],
  [100, 8192],
  ['iot', 1],
  ['iot', 64],
  ['iot', 1024],
  [16, 64],
  [kiB, 64],
  [4 * kiB, 64],
  [16 * kiB, 64],
  [miB, 4],
  [miB, 1],
  [15 * miB, 1],
];
/**
 * The contenders that goals compare with, and those that may beat scalebus in this case. A budget never excludes them.
 */
const rivals: Readonly<Record<string, readonly string[]>> = {
  '100 B x1': ['rsocket'],
  '100 B x64': ['moleculer', 'rsocket', 'nats', 'java'],
  '100 B x1024': ['moleculer', 'rsocket', 'nats', 'java'],
  'iot x64': ['moleculer'],
  'iot x1024': ['moleculer'],
  '15 MiB x1': ['rsocket'],
};
/** Other systems come closer with single calls and with large payloads, so the page shows them there too. */
const closeCases = new Set(['iot x1', '16 KiB x64', '1 MiB x4']);
const smokeCases: readonly (readonly [Payload, number])[] = [
  [100, 64],
  ['iot', 64],
  [miB, 4],
];

/**
 * With this few calls in flight, the other process sleeps between batches. So contenders that stay awake are measured
 * too.
 */
function isWoken({ payload = 0, concurrency }: Case): boolean {
  return concurrency <= 64 && (payload === 'iot' || payload <= 100);
}

/** The variants of scalebus and of the limit that are relevant for a case. */
function variantsOf(one: Case): readonly string[] {
  return [
    ...(isWoken(one) ? ['scalebus-awake', 'limit-awake'] : []),
    ...(one.payload === 'iot' ? ['scalebus-msgpackr'] : []),
  ];
}

/** Small calls while large ones go over the same connection. */
const besideCase: Case = { name: '100 B x8 beside 15 MiB', payload: 100, concurrency: 8, hasNoPeersOnPage: true };

/** The bench `rpc`. */
export const rpcBench: Bench = {
  name: 'rpc',
  summary: 'request and response between two processes, by payload and calls in flight',
  cases: 14,
  takes: ['payload', 'concurrency'],
  async run(run) {
    for (const one of casesOf(run)) {
      const also = run.options.smoke ? [] : variantsOf(one);
      // A round in Java takes long, so programs in other languages run only where a goal compares with them.
      const takesPart = (entry: Entry): boolean => !isProgram(entry) || one.rivals?.includes(entry.family) === true;
      const once = async (entry: Entry): Promise<Round> =>
        (isProgram(entry) ? programRound : measureCalls)(run, entry, one);
      await run.measure('rpc', [one], once, { also, takesPart });
    }
    const { smoke, payload, concurrency } = run.options;
    const chosen = smoke || payload !== undefined || concurrency !== undefined;
    const beside = chosen ? [] : [besideCase];
    await run.measure('rpc', beside, async (entry, one) => measureCalls(run, entry, one));
    addRpcGoals(run);
  },
};

function casesOf({ options }: Run): Case[] {
  const { payload, concurrency, smoke } = options;
  const base = smoke ? smokeCases : cases;
  const chosen =
    payload === undefined && concurrency === undefined
      ? base
      : payload !== undefined && concurrency !== undefined
        ? [[payload, concurrency] as const]
        : base.filter(([size, load]) => size === payload || load === concurrency);
  const left = chosen.length > 0 ? chosen : [[payload ?? 100, concurrency ?? 64] as const];
  return left.map(([size, load]) => caseOf(size, load));
}

function caseOf(payload: Payload, concurrency: number): Case {
  const name = `${payloadText(payload)} x${concurrency.toString()}`;
  const hasNoPeersOnPage = rivals[name] === undefined && !closeCases.has(name);
  return { name, payload, concurrency, rivals: rivals[name] ?? [], hasNoPeersOnPage };
}

/** The two processes of a measurement. */
export interface RpcCrew {
  readonly server: Agent;
  readonly client: Agent;
}

/** Starts both sides and checks a hundred answers. */
export async function assembleRpc(run: Run, entry: Entry, payload: Payload, { crew, broker }: Place): Promise<RpcCrew> {
  const module = 'bench/child/rpc.ts';
  const server = crew.prepare(`${entry.name} server`, entry.nodeFlags);
  const client = crew.prepare(`${entry.name} client`, entry.nodeFlags);
  const spec = async (role: string, index: number, peers: readonly string[]): Promise<AgentSpec> => {
    const setup = await run.setup(entry, { payload, broker: broker.address, index, peers });
    return { name: role, module, role, options: { module: entry.module, setup } };
  };
  const address = await crew.create<string>(server, await spec('server', 0, []));
  await crew.create(client, await spec('client', 1, [address]));
  await client.ask('check');
  return { server, client };
}

/** One round of a contender that runs in Node.js. */
export async function measureCalls(run: Run, entry: Entry, { name, payload = 100, concurrency }: Case): Promise<Round> {
  const besideLarge = name === besideCase.name;
  const crew = new Crew();
  try {
    const broker = await run.broker(crew, entry);
    const { server, client } = await assembleRpc(run, entry, payload, { crew, broker });
    // A peer may take a second and more for one large answer.
    const seconds = payload !== 'iot' && payload >= 8 * miB ? largeSeconds(run) : run.options.seconds;
    const verb = besideLarge ? 'beside' : 'run';
    const largeBytes = 15 * miB;
    if (besideLarge) await client.ask(verb, { concurrency, seconds: run.options.warmSeconds, largeBytes });
    else await warmUp(run, client, { payload, concurrency });
    const watched = [
      { side: 'client', agent: client },
      { side: 'server', agent: server },
    ];
    const { answer, sides } = await metered(crew, watched, broker, async () =>
      client.ask<LoopResult>(verb, { concurrency, seconds, largeBytes }),
    );
    // Divided by the small calls alone, the CPU and the bytes of the large ones would say nothing.
    return roundOf(answer, besideLarge ? memoryAlone(sides) : sides);
  } finally {
    await crew.stop();
  }
}

async function programRound(run: Run, entry: Entry, { payload, concurrency }: Case): Promise<Round> {
  const crew = new Crew();
  try {
    const load = { bytes: Number(payload), concurrency, seconds: run.options.seconds };
    const { answer, sides } = await measurePrograms(entry, await run.broker(crew, entry), load);
    return roundOf(answer, sides);
  } finally {
    await crew.stop();
  }
}

/** Calls until V8 has optimized the code. For short calls this depends on their number, not on the time. */
export async function warmUp(run: Run, client: Agent, { payload, concurrency }: Load): Promise<void> {
  const { warmSeconds: seconds, smoke: isSmoke } = run.options;
  const isQuick = !isSmoke && concurrency >= 64 && (payload === 'iot' || payload <= kiB);
  const slice = async (): Promise<number> => (await client.ask<LoopResult>('run', { concurrency, seconds })).ops;
  await (isQuick ? untilWarm(slice) : slice());
}

interface Load {
  readonly payload: Payload;
  readonly concurrency: number;
}

function largeSeconds({ options }: Run): number {
  return options.smoke ? options.seconds : Math.max(options.seconds, 4);
}

/** A round from a closed loop; throws when an answer was wrong or missing. */
export function roundOf(answer: LoopResult, sides: Parameters<typeof costOf>[1]): Round {
  const { ops, opsWithDrain, seconds, failed, failure, wrong, hanging, delays } = answer;
  if (wrong > 0) throw new Error(`${wrong.toString()} answers were wrong`);
  if (failed > 0) throw new Error(`${failed.toString()} calls failed: ${failure ?? ''}`);
  if (hanging > 0) throw new Error(`${hanging.toString()} calls were never answered`);
  if (ops === 0) throw new Error('no call was answered');
  const { p50us, p99us, p999us } = delays;
  return { opsPerSec: ops / seconds, p50us, p99us, p999us, ...costOf(opsWithDrain, sides) };
}

/** Adds the goals whose contenders were measured. */
export function addRpcGoals(run: Run): void {
  for (const load of [64, 1024]) {
    const { name } = caseOf(100, load);
    run.ratioGoal(name, 'limit', load === 64 ? 0.7 : 0.6);
    run.ratioGoal(name, 'moleculer', 5);
    run.ratioGoal(name, 'rsocket', 3);
    run.ratioGoal(name, 'nats', 8);
    run.ratioGoal(name, 'java', load === 64 ? 1.3 : 1);
    const { name: objects } = caseOf('iot', load);
    // The limit uses msgpackr, so the goal compares msgpackr on both sides. Users get compiled shapes by default.
    run.ratioGoal(objects, 'limit', 0.8, { mine: 'scalebus-msgpackr' });
    run.ratioGoal(objects, 'limit', 0.8);
    run.ratioGoal(objects, 'moleculer', 3);
  }
  // With 64 calls in flight, most time goes into waking a core. So scalebus-awake is compared too, with limit-awake and
  // with the unchanged peers.
  const awake = { mine: 'scalebus-awake' };
  const { name: woken } = caseOf(100, 64);
  run.ratioGoal(woken, 'limit-awake', 0.6, awake);
  run.ratioGoal(woken, 'moleculer', 5, awake);
  run.ratioGoal(woken, 'rsocket', 3, awake);
  run.ratioGoal(woken, 'nats', 8, awake);
  fallGoals(run);
  run.ratioGoal(caseOf(15 * miB, 1).name, 'rsocket', 10);
  const p99us = run.line(besideCase.name, 'scalebus')?.p99us;
  if (p99us !== undefined) run.goal(besideCase.name, 'p99 us', p99us, { atMost: 5000 });
  const { name: largest } = caseOf(15 * miB, 1);
  const small = run.line(caseOf(miB, 1).name, 'scalebus')?.opsPerSec;
  const large = run.line(largest, 'scalebus')?.opsPerSec;
  if (small !== undefined && large !== undefined) {
    const linear = Number(((large * 15) / small).toPrecision(3));
    run.goal(largest, 'bytes/s at 15 MiB / at 1 MiB', linear, { atLeast: 0.5 });
  }
}

/**
 * How much of the ratio to the limit is left at 8,192 in flight. At 64 both sides sleep between two batches, at 8,192 they seldom do. So it
 * is judged twice: against the ratio at 64 as it is, and against that of contenders that stay awake there.
 */
function fallGoals(run: Run): void {
  const { name: highest } = caseOf(100, 8192);
  const high = run.line(highest, 'scalebus')?.ratioToLimit;
  const { name } = caseOf(100, 64);
  const low = run.line(name, 'scalebus')?.ratioToLimit;
  const metric = 'ratio to limit at 8,192 / at 64';
  if (high === undefined || low === undefined) return;
  run.goal(highest, metric, Number((high / low).toPrecision(3)), { atLeast: 0.75 });
  const awake = run.line(name, 'scalebus-awake')?.ratioToLimit;
  if (awake === undefined) return;
  run.goal(highest, `${metric}, both awake there`, Number((high / awake).toPrecision(3)), { atLeast: 0.75 });
}
