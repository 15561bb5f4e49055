/** Rules beside a hand-written handler and Node-RED, and the death of the node that owns a key. */
import type { RoleInfo } from '../../src/state/placement/api.ts';
import type { Entry } from '../contender.ts';
import { type Agent, Crew } from '../harness/agents.ts';
import { pause } from '../harness/clock.ts';
import type { Round } from '../harness/lines.ts';
import type { Bench, Case, Run } from '../harness/run.ts';
import type { EngineOptions } from './work.ts';

const ownModule = 'bench/rules/child.ts';
const filter: Case = { name: 'filter and map', payload: undefined, concurrency: 1, rivals: ['node-red'] };
const average: Case = { ...filter, name: '5-minute average of 100,000 devices' };
const killed: Case = { ...filter, name: 'owner killed' };

/** The bench `rules`. */
export const rulesBench: Bench = {
  name: 'rules',
  summary: 'rules beside a hand-written handler and Node-RED: filter and map, windows, the death of an owner',
  cases: 3,
  async run(run) {
    const { smoke } = run.options;
    await run.measure('rules', smoke ? [filter] : [filter, average], (entry, one) => measure(entry, one, run));
    if (!smoke) await run.alone(killed, killOwner);
    const goals = [
      [filter, 'events/s', { atLeast: 1_000_000 }],
      [average, 'events/s', { atLeast: 300_000 }],
      [average, 'B a device', { atMost: 300 }],
      [killed, 'ms after detection', { atMost: 100 }],
    ] as const;
    for (const [{ name }, metric, goal] of goals) {
      const line = run.line(name, 'scalebus');
      const value = metric === 'events/s' ? line?.opsPerSec : line?.figures?.[metric];
      if (value !== undefined) run.goal(name, metric, value, goal);
    }
    run.ratioGoal(filter.name, 'limit', 0.5);
    for (const { name } of [filter, average]) run.ratioGoal(name, 'node-red', 20);
    run.say(
      'eKuiper publishes 12,000 events/s on a Raspberry Pi 3B+. That is another machine, so it has no ratio here.',
    );
  },
};

async function measure({ name, module, variant }: Entry, one: Case, run: Run): Promise<Round> {
  const crew = new Crew();
  const work =
    one === filter ? ({ work: 'filter', devices: 1000 } as const) : ({ work: 'average', devices: 100_000 } as const);
  const options: EngineOptions = { ...work, variant, windowMs: 300_000 };
  const { seconds, warmSeconds } = run.options;
  try {
    const { agent } = await crew.add({
      name,
      module: name === 'scalebus' ? ownModule : module,
      role: 'engine',
      options,
      nodeFlags: ['--expose-gc'],
    });
    return await agent.ask<Round>('run', { seconds, warmSeconds });
  } finally {
    await crew.stop();
  }
}

async function killOwner(): Promise<Round> {
  const crew = new Crew();
  const seeds: string[] = [];
  const add = async (name: string): Promise<Agent> => {
    const { agent, info } = await crew.add<string>({
      name,
      module: ownModule,
      role: 'member',
      options: { name, seeds },
    });
    seeds.push(info);
    return agent;
  };
  try {
    const agents = [await add('a'), await add('b'), await add('c')] as const;
    for (let step = 0; !(await isCalm(agents)); step += 1) {
      if (step > 600) throw new Error('the nodes did not get calm in a minute');
      await pause(100);
    }
    await agents[0].ask('probe', 'c');
    await pause(500);
    agents[2].signal('SIGKILL');
    return { figures: await agents[0].ask<Record<string, number>>('result') };
  } finally {
    await crew.stop();
  }
}

async function isCalm(agents: readonly Agent[]): Promise<boolean> {
  const infos = await Promise.all(agents.map((agent) => agent.ask<RoleInfo>('info')));
  return infos.every(({ owned, moving, incomplete }) => owned > 0 && moving + incomplete === 0);
}
