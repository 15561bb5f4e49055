/** Messages per CPU second of each device transport, beside a bare socket with the same framing. */
import assert from 'node:assert/strict';
import { setTimeout as pause } from 'node:timers/promises';
import { type Agent, Crew } from '../harness/agents.ts';
import { until } from '../harness/clock.ts';
import type { Round } from '../harness/lines.ts';
import { freePort } from '../harness/ports.ts';
import type { Bench, Run } from '../harness/run.ts';
import type { Meeting } from './devices.ts';
import type { Tally } from './receivers.ts';
import { deviceCount } from './wire.ts';

const loads: readonly Omit<Meeting, 'port'>[] = [
  { transport: 'tcp', batch: 64 },
  ...(['tcp', 'udp', 'ws', 'http', 'coap', 'modbus', 'mqtt'] as const).map((transport) => ({ transport, batch: 1 })),
];

/** The bench `gateway`. */
export const gatewayBench: Bench = {
  name: 'gateway',
  summary: 'messages of devices per CPU second for each transport, beside a bare socket with the same framing',
  cases: loads.length + 1,
  async run(run) {
    for (const load of run.options.smoke ? loads.slice(0, 1) : loads) await compare(run, load);
    if (!run.options.smoke) {
      await run.alone({ name: 'sparkplug birth', payload: undefined, concurrency: 1 }, measureBirths);
    }
  },
};

interface Contender {
  readonly agent: Agent;
  /** Lets it work for some time, and returns what it did. */
  readonly work: (forMs: number) => Promise<Tally>;
}

const sliceMs = 100;

/** Both contenders stay warm through all rounds. They take turns in short slices, so that a slow moment of the machine hits both. */
async function compare(run: Run, load: Omit<Meeting, 'port'>): Promise<void> {
  const name = load.batch === 1 ? load.transport : `${load.transport}, ${load.batch} in a write`;
  const crew = new Crew();
  let pair: readonly [Contender, Contender] | undefined;
  try {
    await run.alone({ name, payload: undefined, concurrency: deviceCount }, async () => {
      pair ??= [await start(run, crew, 'scalebus', load), await start(run, crew, 'bare', load)];
      const slices: [Tally, Tally][] = [];
      while (slices.length * sliceMs < run.options.seconds * 1000) {
        slices.push([await pair[0].work(sliceMs), await pair[1].work(sliceMs)]);
      }
      const [ours, bare] = [toRate(slices.map(([one]) => one)), toRate(slices.map(([, one]) => one))];
      return { figures: { 'per CPU s': ours, 'bare per CPU s': bare, '% of bare': (100 * ours) / bare } };
    });
    await crew.end(pair?.map(({ agent }) => agent) ?? []);
  } finally {
    await crew.stop();
  }
}

function toRate(slices: readonly Tally[]): number {
  return (1e6 * slices.reduce((sum, { right }) => sum + right, 0)) / slices.reduce((sum, { cpuUs }) => sum + cpuUs, 0);
}

async function start(run: Run, crew: Crew, role: string, load: Omit<Meeting, 'port'>): Promise<Contender> {
  const { options } = run;
  const meeting = { ...load, port: await freePort() };
  const addDevices = async () =>
    crew.add({ name: 'devices', module: 'bench/gateway/devices.ts', role: 'devices', options: meeting });
  const dialed = load.transport === 'modbus' || load.transport === 'mqtt' ? await addDevices() : undefined;
  const { agent } = await crew.add({ name: role, module: 'bench/gateway/receivers.ts', role, options: meeting });
  const { agent: devices } = dialed ?? (await addDevices());
  const tally = async (): Promise<Tally> => agent.ask<Tally>('tally');
  await until('right reports', async () => (await tally()).right > (options.smoke ? 100 : 50_000), 120_000);
  const areOnOneCore = (await agent.ask<boolean>('useOneCore')) && (await devices.ask<boolean>('useOneCore'));
  if (!areOnOneCore) run.say('without taskset the rounds differ more');
  await devices.ask('hold');
  let last: Tally | undefined;
  const work = async (forMs: number): Promise<Tally> => {
    // What a node does between two slices, such as storing the latest values, counts too.
    const before = last ?? (await tally());
    await devices.ask('go');
    await pause(forMs);
    await devices.ask('hold');
    last = await tally();
    assert.equal(last.wrong, 0, 'a report had another value');
    return { right: last.right - before.right, wrong: 0, cpuUs: last.cpuUs - before.cpuUs };
  };
  // Stopping and starting runs other code, which must be warm too.
  for (let ms = 0; ms < options.warmSeconds * 1000; ms += sliceMs) await work(sliceMs);
  await crew.begin([agent]);
  last = undefined;
  return { agent, work };
}

async function measureBirths(): Promise<Round> {
  const crew = new Crew();
  try {
    const { agent } = await crew.add({
      name: 'scalebus',
      module: 'bench/gateway/births.ts',
      role: 'host',
      options: {},
    });
    return { figures: await agent.ask<Record<string, number>>('measure') };
  } finally {
    await crew.stop();
  }
}
