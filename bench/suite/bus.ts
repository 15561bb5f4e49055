/** Events: from one to one, one to ten nodes, ten to one, to a group, and with confirmation. */
import { type Agent, Crew } from '../harness/agents.ts';
import { until } from '../harness/clock.ts';
import type { LoopResult } from '../harness/closed-loop.ts';
import type { Round } from '../harness/lines.ts';
import { type Bench, type Case, costOf, metered, type Place, type Run, type Watched } from '../harness/run.ts';
import { untilWarm } from '../harness/warm.ts';
import type { Entry } from '../contender.ts';
import { type Payload, payloadText } from '../payload.ts';
import type { FloodResult, Seen, SubscriberInfo } from '../child/bus.ts';
import { roundOf } from './rpc.ts';

/** Who publishes to whom. */
export interface BusCase extends Case {
  readonly payload: Payload;
  readonly publishers: number;
  readonly subscribers: number;
  readonly grouped: boolean;
  /** Level of confirmation; `undefined` floods. */
  readonly confirm: string | undefined;
}

const base = { publishers: 1, subscribers: 1, grouped: false, confirm: undefined, concurrency: 512 };
const shapes = {
  '1:1': base,
  '1:10': { ...base, subscribers: 10 },
  '10:1': { ...base, publishers: 10, concurrency: 64 },
  group: { ...base, subscribers: 3, grouped: true },
  written: { ...base, confirm: 'written', concurrency: 64 },
  delivered: { ...base, confirm: 'delivered', concurrency: 64 },
  handled: { ...base, confirm: 'handled', concurrency: 64 },
};
type Shape = keyof typeof shapes;

const chosen: readonly (readonly [Shape, Payload])[] = [
  ['1:1', 'iot'],
  ['1:1', 16],
  ['1:1', 200],
  ['1:1', 4096],
  ['1:1', 16_384],
  ['1:10', 'iot'],
  ['10:1', 'iot'],
  ['group', 'iot'],
  ['written', 'iot'],
  ['delivered', 'iot'],
  ['handled', 'iot'],
];
/**
 * The goals compare one message for each event, in each peer's documented codec. That is JSON for NATS and Moleculer.
 * The table also shows them with other serializers.
 */
const otherNats = ['nats-batched', 'nats-msgpackr'];
const otherMoleculer = ['moleculer-notepack', 'moleculer-cbor'];
/** The case that the goals compare. */
const compared = '1:1 iot';
/** That case, for the headline figures. */
export const comparedCase: BusCase = { ...base, name: compared, payload: 'iot' };
/** The headline case with many subscribers. */
export const fanOutCase: BusCase = { ...shapes['1:10'], name: '1:10 iot', payload: 'iot' };
/** Other systems are as far behind in these cases as in that one. */
const likeCompared = new Set(['1:1 16 B', 'group iot']);
const smoke: readonly (readonly [Shape, Payload])[] = [
  ['1:1', 'iot'],
  ['1:10', 'iot'],
  ['group', 'iot'],
  ['delivered', 'iot'],
];

/** The bench `bus`. */
export const busBench: Bench = {
  name: 'bus',
  summary: 'events between processes: 1:1, 1:10, 10:1, groups, confirmations',
  cases: 11,
  takes: ['payload', 'concurrency'],
  async run(run) {
    const cases = busCases(run);
    for (const one of cases) {
      await run.measure('bus', [one], async (entry) => measureBus(run, entry, one), {
        takesPart: (contender) => takesPart(contender, one),
        also: run.options.smoke ? [] : variantsOf(one),
      });
    }
    addBusGoals(run);
  },
};

/** Adds the goals whose contenders were measured. */
export function addBusGoals(run: Run): void {
  // Compiled shapes are what a user gets; msgpackr alone is measured beside them.
  run.ratioGoal(compared, 'limit', 0.7);
  run.ratioGoal(compared, 'nats', 10, { except: otherNats });
  run.ratioGoal(compared, 'moleculer', 15, { except: otherMoleculer });
  run.ratioGoal(compared, 'scalebus-msgpackr', 2);
  run.ratioGoal(compared, 'limit', 0.7, { mine: 'scalebus-msgpackr' });
  run.ratioGoal(compared, 'nats', 5, { except: otherNats, mine: 'scalebus-msgpackr' });
  run.ratioGoal(compared, 'moleculer', 15, { except: otherMoleculer, mine: 'scalebus-msgpackr' });
  run.ratioGoal(fanOutCase.name, 'limit', 0.6);
}

/** Forms of ours that say something in a case. */
function variantsOf({ name, confirm, payload }: BusCase): readonly string[] {
  if (payload !== 'iot' && payload >= 4096) return ['scalebus-heap'];
  // The level `written` waits for no answer, so staying awake has no effect.
  if (confirm === 'delivered' || confirm === 'handled') return ['scalebus-awake'];
  return name === compared ? ['scalebus-msgpackr'] : [];
}

function takesPart({ name, groups, confirms }: Entry, one: BusCase): boolean {
  if (name.startsWith('scalebus-')) return variantsOf(one).includes(name);
  return (!one.grouped || groups === true) && (one.confirm === undefined || confirms === true);
}

function busCases({ options }: Run): BusCase[] {
  const all = options.smoke ? smoke : chosen;
  const left = options.payload === undefined ? all : all.filter(([, payload]) => payload === options.payload);
  const some = left.length > 0 ? left : [['1:1', options.payload ?? 'iot'] as const];
  return some.map(([shape, payload]) => {
    const settings = shapes[shape];
    const concurrency = options.concurrency ?? Math.min(settings.concurrency, windowOf(payload));
    const name = `${shape} ${payloadText(payload)}`;
    const rivals = name === compared ? ['nats', 'moleculer'] : [];
    return { ...settings, concurrency, payload, name, rivals, hasNoPeersOnPage: likeCompared.has(name) };
  });
}

/** A node drops events when more than 8 MiB wait for one peer, so long events get the bytes of 512 events of 4 KiB. */
function windowOf(payload: Payload): number {
  return payload === 'iot' ? Infinity : Math.ceil((512 * 4096) / payload);
}

/** The processes of one measurement, ready to flood. */
export interface BusCrew {
  readonly publishers: readonly Agent[];
  readonly subscribers: readonly Agent[];
}

/** Starts subscribers, then publishers, waits until events arrive everywhere, and checks a thousand of them. */
export async function assembleBus(run: Run, entry: Entry, one: BusCase, { crew, broker }: Place): Promise<BusCrew> {
  const module = 'bench/child/bus.ts';
  const { payload, grouped } = one;
  const count = one.publishers + one.subscribers;
  const topics = Array.from({ length: one.publishers }, (_, index) => `bench/events/${index.toString()}`);
  const group = one.grouped ? 'workers' : undefined;
  const name = (role: string, index: number): string => `${entry.name} ${role} ${index.toString()}`;
  const subscribers = Array.from({ length: one.subscribers }, (_, index) =>
    crew.prepare(name('subscriber', index), entry.nodeFlags),
  );
  const publishers = Array.from({ length: one.publishers }, (_, index) =>
    crew.prepare(name('publisher', index), entry.nodeFlags),
  );
  const peers: string[] = [];
  const creditPorts: number[] = [];
  for (const [index, agent] of subscribers.entries()) {
    const setup = await run.setup(entry, { payload, broker: broker.address, count, index, grouped, peers: [...peers] });
    const options = { module: entry.module, setup, topics, group };
    const info = await crew.create<SubscriberInfo>(agent, { name: '', module, role: 'subscriber', options });
    peers.push(info.address);
    creditPorts.push(info.creditPort);
  }
  for (const [topic, agent] of publishers.entries()) {
    const index = one.subscribers + topic;
    const setup = await run.setup(entry, { payload, broker: broker.address, count, index, grouped, peers });
    const options = { module: entry.module, setup, topics, group, topic, creditPorts };
    await crew.create(agent, { name: '', module, role: 'publisher', options });
  }
  await ask(publishers, 'probe');
  const ready = { publishers, subscribers };
  await check(ready, one);
  return ready;
}

const checked = 1000;

async function check(crew: BusCrew, one: BusCase): Promise<void> {
  await resetBus(crew, true);
  await ask(crew.publishers, 'count', { events: checked });
  const { count, wrong } = totalOf(await ask<Seen>(crew.subscribers, 'seen'));
  const expected = checked * one.publishers * (one.grouped ? 1 : one.subscribers);
  if (wrong > 0) throw new Error(`${wrong.toString()} events of the check were wrong`);
  if (count !== expected) throw new Error(`the check got ${count.toString()} of ${expected.toString()} events`);
}

/** Counts from zero again on both sides. */
export async function resetBus({ publishers, subscribers }: BusCrew, exact = false): Promise<void> {
  await ask(subscribers, 'reset', { exact });
  await ask(publishers, 'reset');
}

/** Publishes until all processes are warm, then resets the counters. */
export async function warmUpBus(run: Run, entry: Entry, crew: BusCrew, one: BusCase): Promise<void> {
  const { payload, concurrency } = one;
  const { warmSeconds: seconds, smoke: isSmoke } = run.options;
  const isQuick = !isSmoke && (payload === 'iot' || payload <= 1024);
  const slice = async (): Promise<number> => {
    await resetBus(crew);
    const floods = await ask<FloodResult>(crew.publishers, 'run', { window: concurrency, seconds });
    for (const { sent, arrived } of floods) lostOf(entry, sent, arrived);
    return floods.reduce((sum, { inTime }) => sum + inTime, 0);
  };
  await (isQuick ? untilWarm(slice) : slice());
  await resetBus(crew);
}

/**
 * Counts events that were lost although no process failed. For other systems this is a figure. For scalebus and the
 * bare sockets, one missing or extra event fails the bench.
 */
export function lostOf({ family }: Entry, sent: number, arrived: number): number {
  if (arrived !== sent && /^(?:scalebus|limit)/.test(family)) {
    throw new Error(`${arrived.toString()} events arrived of ${sent.toString()}`);
  }
  return Math.max(0, sent - arrived);
}

/** One round of a contender. */
export async function measureBus(run: Run, entry: Entry, one: BusCase): Promise<Round> {
  const crew = new Crew();
  try {
    const broker = await run.broker(crew, entry);
    const ready = await assembleBus(run, entry, one, { crew, broker });
    if (one.confirm !== undefined) return await measureConfirmed(run, { crew, broker }, ready, one);
    await warmUpBus(run, entry, ready, one);
    const { answer, sides } = await metered(crew, watchedOf(ready), broker, async () =>
      ask<FloodResult>(ready.publishers, 'run', { window: one.concurrency, seconds: run.options.seconds }),
    );
    const seen = await ask<Seen>(ready.subscribers, 'seen');
    return floodRound(entry, one, answer, { seen, sides });
  } finally {
    await crew.stop();
  }
}

/** Publishes for a moment with processes that stay. The round has no costs. */
export async function floodOnce(
  entry: Entry,
  crew: BusCrew,
  one: BusCase,
  seconds: number,
): Promise<Round & { readonly ops: number }> {
  await resetBus(crew);
  const floods = await ask<FloodResult>(crew.publishers, 'run', { window: one.concurrency, seconds });
  const round = floodRound(entry, one, floods, { seen: await ask<Seen>(crew.subscribers, 'seen'), sides: [] });
  return { ...round, ops: floods.reduce((sum, { sent }) => sum + sent, 0) };
}

function watchedOf({ publishers, subscribers }: BusCrew): Watched[] {
  return [
    ...publishers.map((agent) => ({ side: 'publisher', agent })),
    ...subscribers.map((agent) => ({ side: 'subscriber', agent })),
  ];
}

async function measureConfirmed(run: Run, { crew, broker }: Place, ready: BusCrew, one: BusCase): Promise<Round> {
  const { concurrency, confirm: level = '' } = one;
  const publish = async (seconds: number): Promise<LoopResult> => {
    const [only] = await ask<LoopResult>(ready.publishers, 'confirmed', { concurrency, level, seconds });
    if (only === undefined) throw new Error('no publisher');
    return only;
  };
  await resetBus(ready);
  await assertSeen(ready, level, await publish(run.options.warmSeconds));
  await resetBus(ready);
  const { answer, sides } = await metered(crew, watchedOf(ready), broker, async () => publish(run.options.seconds));
  const round = roundOf(answer, sides);
  await assertSeen(ready, level, answer);
  return round;
}

/** Checks that the subscriber has every confirmed event. With `written`, the events may arrive later. */
async function assertSeen({ subscribers }: BusCrew, level: string, { opsWithDrain }: LoopResult): Promise<void> {
  const seen = async (): Promise<Total> => totalOf(await ask<Seen>(subscribers, 'seen'));
  if (level === 'written') await until('what was written to arrive', async () => (await seen()).count >= opsWithDrain);
  const { count, wrong } = await seen();
  if (wrong > 0) throw new Error(`${wrong.toString()} confirmed events were wrong or out of order`);
  if (count < opsWithDrain) {
    throw new Error(`${opsWithDrain.toString()} events were confirmed, and ${count.toString()} came`);
  }
}

interface Total {
  readonly count: number;
  readonly wrong: number;
}

function totalOf(seen: readonly Seen[]): Total {
  return {
    count: seen.reduce((sum, { count }) => sum + count, 0),
    wrong: seen.reduce((sum, { wrong }) => sum + wrong, 0),
  };
}

interface FloodSeen {
  readonly seen: readonly Seen[];
  readonly sides: Parameters<typeof costOf>[1];
}

function floodRound(entry: Entry, one: BusCase, floods: readonly FloodResult[], { seen, sides }: FloodSeen): Round {
  const { count: arrived, wrong } = totalOf(seen);
  if (wrong > 0) throw new Error(`${wrong.toString()} events were wrong or out of order`);
  const sent = floods.reduce((sum, flood) => sum + flood.sent, 0);
  const rate = floods.reduce((sum, flood) => sum + flood.inTime / flood.seconds, 0);
  const copies = one.grouped ? 1 : one.subscribers;
  if (arrived === 0) throw new Error('no event arrived');
  const lost = lostOf(entry, sent * copies, arrived);
  const delays = seen.map(({ delays: some }) => some).toSorted((left, right) => right.p99us - left.p99us)[0];
  const figures = {
    ...(copies > 1 ? { 'delivered/s': rate * copies } : {}),
    ...(lost > 0 ? { lost } : {}),
  };
  return {
    opsPerSec: rate,
    ...(delays === undefined || delays.count === 0
      ? {}
      : { p50us: delays.p50us, p99us: delays.p99us, p999us: delays.p999us }),
    ...costOf(sent, sides),
    ...(Object.keys(figures).length === 0 ? {} : { figures }),
  };
}

async function ask<T = unknown>(agents: readonly Agent[], verb: string, args?: unknown): Promise<T[]> {
  return Promise.all(agents.map(async (agent) => agent.ask<T>(verb, args, 120_000)));
}
