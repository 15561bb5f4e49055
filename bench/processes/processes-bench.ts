/** `npm run bench -- processes`: the MQTT load that two processes can handle, beside one. */
import { spawn } from 'node:child_process';
import { on, once } from 'node:events';
import { createInterface } from 'node:readline';
import { connectGuest, type GuestNode } from '../../src/index.ts';
import { type Agent, Crew } from '../harness/agents.ts';
import type { Outcome } from '../harness/lines.ts';
import { rootDir } from '../harness/paths.ts';
import { freePort } from '../harness/ports.ts';
import { Sheet } from '../harness/sheet.ts';
import { median, tidyNumber } from '../harness/stats.ts';
import type { Traffic } from '../mqtt/clients.ts';
import { type BenchOptions, describeMethod } from '../options.ts';

/** Pairs of a publisher and a subscriber for each process. */
const pairs = 200;
const sliceMs = 100;

type Ends = (() => Promise<unknown>)[];

/** Runs the cases and prints their figures. Rejects if a message is lost or overtaken. */
export async function runProcessesBench(options: BenchOptions): Promise<Outcome> {
  const sheet = new Sheet('processes', describeMethod(options));
  const crew = new Crew();
  const ends: Ends = [];
  try {
    const [single, other, a, b] = [await freePort(), await freePort(), await freePort(), await freePort()];
    const [one, two] = [await startProcesses([single], ends), await startProcesses([a, b], ends)];
    const separate = [...one, ...(await startProcesses([other], ends))];
    const plans = [
      { name: 'one process', guests: one, ports: [single], isLocal: true, goal: 1 },
      // Half of these pairs cross between the processes, as with clients that come in any order.
      { name: 'two, random pairs', guests: two, ports: [a, a, b, b], isLocal: false, goal: 1.5 },
      { name: 'two, local pairs', guests: two, ports: [a, b], isLocal: true, goal: 1.8 },
      {
        name: 'the limit: two brokers that are no cluster',
        guests: separate,
        ports: [single, other],
        isLocal: true,
        goal: 1,
      },
    ];
    const sides = await Promise.all(
      plans.map(async (plan) => ({
        ...plan,
        ...(await crew.add({ name: plan.name, module: 'bench/mqtt/clients.ts', role: 'clients', options: plan.ports })),
        rates: [] as number[],
      })),
    );
    for (const [qos, burst] of [
      [0, 1],
      [1, 1],
      [0, 16],
      [1, 16],
    ] as const) {
      const title = `QoS ${qos}, ${burst === 1 ? 'singly' : 'in bursts'}`;
      if (!title.includes(options.only ?? '')) continue;
      for (const { agent, guests, isLocal } of sides) {
        await agent.ask('prepare', [
          {
            topics: pairs * guests.length,
            subscribers: 1,
            qos,
            burst,
            isLocal,
          } satisfies Traffic,
        ]);
        await agent.ask('send', { at: 0, durationMs: options.warmSeconds * 1000 * guests.length });
      }
      for (let round = 0; round < options.rounds; round += 1) {
        const rates = await runRound(sides, options);
        for (const [at, side] of sides.entries()) side.rates[round] = rates[at] ?? 0;
      }
      show(options, title, sides, sheet);
    }
    return { lines: sheet.lines, isBroken: false, isFailed: false };
  } finally {
    await crew.stop();
    for (const end of ends.toReversed()) await end();
  }
}

/** The sides take turns in short slices, because the speed of a shared machine changes from second to second. */
async function runRound(
  sides: readonly { readonly agent: Agent; readonly guests: readonly GuestNode[] }[],
  { seconds }: BenchOptions,
): Promise<readonly number[]> {
  const sums = sides.map(({ agent, guests }) => ({ agent, guests, deliveries: 0, cpuUs: guests.map(() => 0) }));
  for (let sentMs = 0; sentMs < seconds * 1000; sentMs += sliceMs) {
    for (const sum of sums) {
      await measure(sum.guests, 'begin');
      sum.deliveries += await sum.agent.ask<number>('send', { at: 0, durationMs: sliceMs * sum.guests.length });
      sum.cpuUs = (await measure(sum.guests, 'end')).map((us, at) => us + (sum.cpuUs[at] ?? 0));
    }
  }
  return sums.map(({ deliveries, cpuUs }) => (deliveries * 1e6) / Math.max(...cpuUs));
}

async function startProcesses(ports: readonly number[], ends: Ends): Promise<readonly GuestNode[]> {
  const child = spawn(process.execPath, ['bench/processes/program.ts', ...ports.map(String)], {
    cwd: rootDir,
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const ended = once(child, 'exit');
  ends.push(async () => child.kill() && ended);
  const guests: GuestNode[] = [];
  for await (const addresses of on(createInterface(child.stdout), 'line', { signal: AbortSignal.timeout(60_000) })) {
    const guest = await connectGuest({ addresses: addresses as string[] });
    ends.push(() => guest.stop());
    if (guests.push(guest) === ports.length) break;
  }
  return guests;
}

/** `end` gives the microseconds of CPU that each process has used since `begin`. */
function measure(guests: readonly GuestNode[], method: 'begin' | 'end'): Promise<number[]> {
  return Promise.all(
    guests.map(async (guest) => Number(await guest.invoke('cost', method, undefined, { node: guest.host.name }))),
  );
}

/** Each round is compared with the same round of one process, because the speed of a machine drifts. */
function show(
  { json, rounds }: BenchOptions,
  title: string,
  sides: readonly { name: string; goal: number; rates: readonly number[] }[],
  sheet: Sheet,
): void {
  const figures = sides.map(({ name, goal, rates }) => ({
    name,
    goal,
    rate: median(rates),
    ratio: median(rates.map((rate, round) => rate / (sides[0]?.rates[round] ?? 0))),
  }));
  for (const { name, goal, rate, ratio } of figures) {
    const named = { 'deliveries for a CPU second': rate, 'of one process': ratio };
    sheet.addFigures(title, `scalebus, ${name}`, named, rounds);
    if (goal !== 1) sheet.addGoal(title, `${name} / one process`, ratio, { atLeast: goal });
  }
  const lines = figures.map(
    ({ name, rate, ratio, goal }) =>
      `${name}: ${tidyNumber(rate)} = ${ratio.toFixed(2)}x${goal === 1 ? '' : `, at least ${goal}: ${ratio >= goal ? 'met' : 'missed'}`}`,
  );
  const head = `${title} (deliveries for each CPU second of the busiest process)`;
  console.log(json ? JSON.stringify({ bench: 'processes', case: title, figures }) : [head, ...lines].join('\n  '));
}
