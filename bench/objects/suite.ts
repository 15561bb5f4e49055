/** Keyed objects on real processes: calls, confirmed changes, a move to a new node, and memory. */
import type { TypeInfo } from '../../src/features/objects/object-info.ts';
import type { RoleInfo } from '../../src/state/placement/api.ts';
import { type Agent, Crew } from '../harness/agents.ts';
import { pause } from '../harness/clock.ts';
import type { LoopResult } from '../harness/closed-loop.ts';
import type { Round } from '../harness/lines.ts';
import type { Usage } from '../harness/meter.ts';
import type { Bench, Case, Run } from '../harness/run.ts';
import type { LoadOptions, ObjectNodeOptions } from './child.ts';

interface ObjectCase extends Case {
  readonly once: (nodes: Nodes, run: Run) => Promise<Round>;
  readonly goals: Readonly<Record<string, { readonly atLeast: number } | { readonly atMost: number }>>;
}

/** The default limit of a node for records that move. */
const transferBytesPerSecond = 32_000_000;
const large = { keys: 100_000, bytes: 1000 };
const load = { keys: 1000, concurrency: 1024 };
const moveGoals = { 'of the throttle': { atMost: 1.5 }, 'wait p99 ms': { atMost: 50 } };
const throttleMs = (1000 * large.keys * large.bytes) / transferBytesPerSecond;
const cases: readonly ObjectCase[] = [
  {
    name: 'read on another node',
    payload: undefined,
    concurrency: load.concurrency,
    once: read,
    goals: { 'of a plain call': { atLeast: 0.8 } },
  },
  {
    name: 'change, confirmed by the follower',
    payload: undefined,
    concurrency: load.concurrency,
    once: change,
    goals: { 'calls/s': { atLeast: 100_000 } },
  },
  {
    name: 'move 100,000 of 1 KB to a third node',
    payload: large.bytes,
    concurrency: 1,
    once: moveToThird,
    goals: moveGoals,
  },
  {
    name: 'move 100,000 of 1 KB to a second node',
    payload: large.bytes,
    concurrency: 1,
    once: moveToSecond,
    goals: moveGoals,
  },
  { name: 'idle objects', payload: undefined, concurrency: 1, once: idle, goals: { 'B each': { atMost: 200 } } },
];

/** The bench `objects`. */
export const objectsBench: Bench = {
  name: 'objects',
  summary: 'keyed objects: calls beside plain calls, confirmed changes, a move to a new node, memory',
  cases: cases.length,
  async run(run) {
    for (const one of run.options.smoke ? cases.slice(0, 1) : cases) {
      await run.alone(one, async () => {
        const nodes = new Nodes();
        try {
          return await one.once(nodes, run);
        } finally {
          await nodes.end();
        }
      });
      const line = run.line(one.name, 'scalebus');
      for (const [metric, goal] of Object.entries(one.goals)) {
        const value = metric === 'calls/s' ? line?.opsPerSec : line?.figures?.[metric];
        if (value !== undefined) run.goal(one.name, metric, value, goal);
      }
    }
  },
};

async function read(nodes: Nodes, run: Run): Promise<Round> {
  const [caller, owner] = [await nodes.add('caller'), await nodes.add('owner')];
  await define([owner]);
  const plain = await measure(caller, [owner], 'plain', run);
  const round = await measure(caller, [owner], 'read', run);
  const plainCpuUs = Object.values(plain.cpuUsPerOpBySide).reduce((sum, one) => sum + one);
  return {
    ...round,
    figures: {
      'plain calls/s': plain.opsPerSec,
      'plain CPU us': plainCpuUs,
      'of a plain call': round.opsPerSec / plain.opsPerSec,
    },
  };
}

async function change(nodes: Nodes, run: Run): Promise<Round> {
  const [caller, ...owners] = [await nodes.add('caller'), await nodes.add('a'), await nodes.add('b')];
  await define(owners);
  const round = await measure(caller, owners, 'change', run);
  await caller.ask('check', { keys: load.keys, bytes: 0 });
  return round;
}

/** Two nodes have 150,000 objects. A third one gets two thirds of them, as owner or as follower. Each of the two sends half, within its own limit. */
async function moveToThird(nodes: Nodes): Promise<Round> {
  const [caller, joiner, ...old] = [
    await nodes.add('caller'),
    await nodes.add('joiner'),
    await nodes.add('a'),
    await nodes.add('b'),
  ];
  const filling = { ...large, keys: large.keys * 1.5 };
  const all = [joiner, ...old];
  await define(old);
  await caller.ask('fill', filling);
  await caller.ask('probe', filling.keys);
  await joiner.ask('define');
  await Promise.all(all.map((agent) => agent.ask('begin')));
  await until(async () => (await infoOf(old[0])).moving > 0 || (await infoOf(joiner)).copies > 0);
  await caller.ask('probe', filling.keys);
  const moveMs = await until(async () => {
    const infos = await Promise.all(all.map(infoOf));
    return (
      areCalm(infos) &&
      infos.every(({ copies, slots }) => copies < 0.45 * slots) &&
      infos.reduce((sum, { copies }) => sum + copies, 0) === infos[0]?.slots
    );
  });
  const { p99us } = await caller.ask<LoopResult['delays']>('delays');
  await Promise.all(all.map((agent) => agent.ask('end')));
  await caller.ask('check', filling);
  return { figures: { 'move ms': moveMs, 'of the throttle': moveMs / (throttleMs / 2), 'wait p99 ms': p99us / 1000 } };
}

/**
 * A second node joins the only owner. It gets every object as a follower at once, and half of them as the owner when it has served for five
 * seconds. The time is the sum of these two steps, without the wait between them.
 */
async function moveToSecond(nodes: Nodes): Promise<Round> {
  const [caller, old, joiner] = [await nodes.add('caller'), await nodes.add('old'), await nodes.add('joiner')];
  await define([old]);
  await caller.ask('fill', large);
  await Promise.all([old.ask('begin'), joiner.ask('begin')]);
  await caller.ask('load', { ...load, work: 'change', seconds: 0.5 });
  await caller.ask('probe', large.keys);
  await joiner.ask('define');
  const copyMs = await until(async () => {
    const { copies, owned, slots } = await infoOf(joiner);
    return copies + owned === slots && (await infoOf(old)).incomplete === 0;
  });
  const copying = await caller.ask<LoopResult['delays']>('delays');
  await until(async () => (await infoOf(old)).moving > 0 || (await infoOf(joiner)).owned > 0);
  await caller.ask('probe', large.keys);
  const handOverMs = await until(() => isCalm([old, joiner]));
  const handing = await caller.ask<LoopResult['delays']>('delays');
  await Promise.all([old.ask('end'), joiner.ask('end')]);
  await caller.ask('check', large);
  const waitMs = Math.max(copying.p99us, handing.p99us) / 1000;
  return {
    figures: {
      'p99 ms of the transfer': copying.p99us / 1000,
      'p99 ms of the handover': handing.p99us / 1000,
      'transfer ms': copyMs,
      'handover ms': handOverMs,
      'of the throttle': (copyMs + handOverMs) / throttleMs,
      'wait p99 ms': waitMs,
    },
  };
}

/** All that 100,000 unloaded objects add to the memory of their owner, keys included, less the 100 bytes of text in each state. */
async function idle(nodes: Nodes): Promise<Round> {
  const [caller, owner] = [await nodes.add('caller'), await nodes.add('owner', 100)];
  const filling = { keys: large.keys, bytes: 100 };
  await define([owner]);
  const before = await owner.ask<number>('memory');
  await caller.ask('fill', filling);
  await until(async () => (await owner.ask<TypeInfo[]>('types'))[0]?.loaded === 0);
  const grown = (await owner.ask<number>('memory')) - before;
  await caller.ask('check', filling);
  return { figures: { 'B each': grown / filling.keys - filling.bytes } };
}

async function measure(caller: Agent, owners: readonly Agent[], work: LoadOptions['work'], { options }: Run) {
  const all = [caller, ...owners];
  await caller.ask('load', { ...load, work, seconds: Math.max(options.warmSeconds, options.smoke ? 0 : 2) });
  await Promise.all(all.map((agent) => agent.ask('begin')));
  const { ops, opsWithDrain, seconds, delays } = await caller.ask<LoopResult>('load', {
    ...load,
    work,
    seconds: options.seconds,
  });
  const costs = await Promise.all(
    all.map(async (agent) => [agent.name, (await agent.ask<Usage>('end')).cpuUs / opsWithDrain] as const),
  );
  return {
    opsPerSec: ops / seconds,
    p50us: delays.p50us,
    p99us: delays.p99us,
    cpuUsPerOpBySide: Object.fromEntries(costs),
  };
}

async function define(owners: readonly Agent[]): Promise<void> {
  await Promise.all(owners.map((agent) => agent.ask('define')));
  await until(() => isCalm(owners));
}

function infoOf(agent: Agent): Promise<RoleInfo> {
  return agent.ask<RoleInfo>('info');
}

async function isCalm(owners: readonly Agent[]): Promise<boolean> {
  return areCalm(await Promise.all(owners.map(infoOf)));
}

function areCalm(infos: readonly RoleInfo[]): boolean {
  const isOwned = infos.reduce((sum, { owned }) => sum + owned, 0) === infos[0]?.slots;
  return (
    isOwned &&
    (infos.length === 1 || infos.every(({ owned, moving, incomplete }) => owned > 0 && moving + incomplete === 0))
  );
}

/** Returns the milliseconds until the condition was true. */
async function until(isTrue: () => Promise<boolean>): Promise<number> {
  const startedAt = performance.now();
  while (!(await isTrue())) {
    if (performance.now() - startedAt > 60_000) throw new Error('the nodes did not get calm in a minute');
    await pause(50);
  }
  return performance.now() - startedAt;
}

class Nodes {
  readonly #crew = new Crew();
  readonly #agents: Agent[] = [];
  readonly #seeds: string[] = [];

  async add(name: string, idleMs = 30_000): Promise<Agent> {
    const options: ObjectNodeOptions = { name, seeds: this.#seeds, idleMs };
    const { agent, info } = await this.#crew.add<string>({
      name,
      module: 'bench/objects/child.ts',
      role: 'node',
      options,
      nodeFlags: ['--expose-gc'],
    });
    this.#seeds.push(info);
    this.#agents.push(agent);
    return agent;
  }

  /** Kills the nodes, because a stop would first hand all objects over. */
  async end(): Promise<void> {
    for (const agent of this.#agents) agent.signal('SIGKILL');
    await this.#crew.stop();
  }
}
