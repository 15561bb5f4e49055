/** Streams of whole nodes: reading, a consumer, an edge that sends its backlog, idle streams, and a large backlog that is opened. */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import type { Agent } from '../harness/agents.ts';
import { Crew } from '../harness/agents.ts';
import { until } from '../harness/clock.ts';
import type { Round } from '../harness/lines.ts';
import { freePort } from '../harness/ports.ts';
import type { Case, Run } from '../harness/run.ts';
import { makeDataFolder, writeBacklog } from './backlog.ts';
import { collected, type StreamNodeOptions, type StreamResult } from './streams.ts';

interface NodeCase extends Case {
  readonly once: (crew: Crew, isSmoke: boolean) => Promise<Round>;
  readonly goals: Readonly<Record<string, { readonly atLeast: number } | { readonly atMost: number }>>;
}

const deadlineMs = 180_000;
const backlogBytes = 10 * 2 ** 30;

/** Measures the cases, and compares them with their goals. */
export async function runNodeCases(run: Run): Promise<void> {
  const { smoke } = run.options;
  for (const one of smoke ? cases.slice(0, 1) : cases) {
    await run.alone(one, async () => {
      const crew = new Crew();
      try {
        return await one.once(crew, smoke);
      } finally {
        await crew.stop();
      }
    });
    const line = run.line(one.name, 'scalebus');
    for (const [metric, goal] of Object.entries(one.goals)) {
      const value = metric === 'events/s' ? line?.opsPerSec : line?.figures?.[metric];
      if (value !== undefined) run.goal(one.name, metric, value, goal);
    }
  }
}

const cases: readonly NodeCase[] = [
  {
    name: 'stream iot, read',
    payload: 'iot',
    concurrency: 1,
    goals: { 'events/s': { atLeast: 1_000_000 } },
    once: async (crew, isSmoke) => {
      const { agent } = await startNode(crew);
      await agent.ask('append', isSmoke ? 10_000 : 500_000, deadlineMs);
      // The first pass compiles the code.
      await agent.ask('read', undefined, deadlineMs);
      return toRound(await agent.ask<StreamResult>('read', undefined, deadlineMs));
    },
  },
  {
    name: 'stream iot, consumer',
    payload: 'iot',
    concurrency: 1000,
    goals: { 'events/s': { atLeast: 300_000 } },
    once: async (crew) => {
      const { agent } = await startNode(crew);
      const count = 500_000;
      await agent.ask('append', count, deadlineMs);
      await agent.ask('consume', count, deadlineMs);
      return toRound(await agent.ask<StreamResult>('consume', count, deadlineMs));
    },
  },
  {
    name: 'stream iot, append, 2 replicas',
    payload: 'iot',
    concurrency: 8192,
    goals: {},
    once: async (crew) => {
      const { info } = await startNode(crew, { more: { registry: true } });
      const { agent } = await startNode(crew, { more: { seeds: [info.address] } });
      await agent.ask('appendCopied', 30_000, deadlineMs);
      return toRound(await agent.ask<StreamResult>('appendCopied', 150_000, deadlineMs));
    },
  },
  {
    name: 'edge to hub, backlog of 1M',
    payload: 'iot',
    concurrency: 1,
    goals: { 'events/s': { atLeast: 200_000 } },
    once: sendBacklog,
  },
  {
    name: '1000 idle streams',
    payload: undefined,
    concurrency: 1,
    goals: { 'B each': { atMost: 4096 }, timers: { atMost: 0 } },
    once: async (crew) => {
      const { agent } = await startNode(crew, {}, ['--expose-gc']);
      const { bytesEach, timers } = await agent.ask<{ readonly bytesEach: number; readonly timers: number }>(
        'idle',
        1000,
        deadlineMs,
      );
      return { figures: { 'B each': bytesEach, timers } };
    },
  },
  {
    name: 'open 10 GiB',
    payload: undefined,
    concurrency: 1,
    goals: { 'open ms': { atMost: 2000 }, 'more MiB': { atMost: 50 } },
    once: openBacklog,
  },
];

interface StartedNode {
  readonly agent: Agent;
  readonly info: { readonly address: string; readonly startMs: number };
}

async function startNode(
  crew: Crew,
  more: Partial<StreamNodeOptions> = {},
  nodeFlags: readonly string[] = [],
): Promise<StartedNode> {
  const options: StreamNodeOptions = { port: await freePort(), ...more };
  return crew.add({ name: 'scalebus', module: 'bench/log/streams.ts', role: 'node', options, nodeFlags });
}

function toRound({ events, seconds, cpuUs }: StreamResult): Round {
  return { opsPerSec: events / seconds, cpuUsPerOpBySide: { process: cpuUs / events } };
}

/** The edge has everything before the hub starts. The time ends when the hub has stored all of it. */
async function sendBacklog(crew: Crew): Promise<Round> {
  const port = await freePort();
  const [name, key] = ['edge-1', 'the key of a measured edge'];
  const { agent: edge } = await startNode(crew, {
    more: { edge: { hub: [`127.0.0.1:${port.toString()}`], name, key } },
  });
  const count = 1_000_000;
  await edge.ask('append', count, deadlineMs);
  const { agent: hub } = await startNode(crew, { port, more: { accounts: { [name]: key } } });
  await hub.ask('define', { name: 'all', definition: collected });
  let [startedAt, first, position] = [0, 1, 1];
  const isSent = async (): Promise<boolean> => {
    position = await edge.ask<number>('sent');
    // The time until the edge has found its hub is that of a timer.
    if (startedAt === 0 && position > 1) [startedAt, first] = [performance.now(), position];
    return position > count;
  };
  await until('the backlog', isSent, deadlineMs, 20);
  return { opsPerSec: (position - first) / ((performance.now() - startedAt) / 1000) };
}

/** The same node with an empty stream and with a large one. The last file must be searched for its end, as after a power failure. */
async function openBacklog(crew: Crew): Promise<Round> {
  const folder = makeDataFolder();
  try {
    const maker = await startNode(crew, { folder });
    await maker.agent.ask('append', 1);
    await maker.agent.stop();
    const small = await startNode(crew, { folder }, ['--expose-gc']);
    const before = await small.agent.ask<number>('rss');
    await small.agent.stop();
    writeBacklog(join(folder, 'logs', 'stream%2freadings'), backlogBytes);
    const large = await startNode(crew, { folder }, ['--expose-gc']);
    const after = await large.agent.ask<number>('rss');
    const bytes = await large.agent.ask<number>('bytes');
    if (bytes < backlogBytes) throw new Error(`the stream has only ${bytes.toString()} bytes`);
    return {
      figures: { 'open ms': large.info.startMs - small.info.startMs, 'more MiB': (after - before) / 2 ** 20 },
    };
  } finally {
    await crew.stop();
    rmSync(folder, { recursive: true, force: true });
  }
}
