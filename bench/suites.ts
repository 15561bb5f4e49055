/** The sections of the page, in order, with what measures each. */
import { benches } from './catalogue.ts';
import { measureStorms } from './fleet/storm/suite.ts';
import type { Outcome } from './harness/lines.ts';
import { measureProgram } from './harness/program-lines.ts';
import { runBench } from './harness/run.ts';
import { runHistoryBench } from './history/history-bench.ts';
import { runJobsBench } from './jobs/jobs-bench.ts';
import { runMqttBench } from './mqtt/mqtt-bench.ts';
import { type BenchOptions, soakMinutes } from './options.ts';
import { others } from './others.ts';
import { flatnessText } from './plant/flatness.ts';
import { runPlantBench } from './plant/plant-bench.ts';
import { runSoak } from './plant/soak.ts';
import { runProcessesBench } from './processes/processes-bench.ts';

/** One bench as `npm run bench -- all` runs it. */
export interface Suite {
  readonly name: string;
  readonly summary: string;
  /** What a reader of the section must know, as Markdown. */
  readonly note?: string;
  /** About how long it takes on two cores: in full, and with `--short`. It is also its share of a budget. */
  readonly minutes: number;
  readonly shortMinutes: number;
  measure(options: BenchOptions): Promise<Outcome> | Outcome;
}

/** A round of the plant ends with the wait for its last report, which would weigh too much in a shorter one. */
const plantSecondsMin = 3;

function suite(name: string, [minutes, shortMinutes = 0]: readonly [number, number?], own?: Suite['measure']): Suite {
  const bench = benches.find((one) => one.name === name);
  const { summary = '' } = bench ?? others.find((one) => one.name === name) ?? {};
  const measure = bench === undefined ? own : (options: BenchOptions) => runBench(bench, options);
  if (measure === undefined) throw new Error(`no bench is called ${name}`);
  return { name, summary, minutes, shortMinutes, measure };
}

function program(name: string, minutes: readonly [number, number?], main = `bench/${name}/main.ts`): Suite {
  return suite(name, minutes, ({ short, smoke }) =>
    measureProgram(name, main, [...(short ? ['across', '--short'] : []), ...(smoke ? ['--smoke'] : [])]),
  );
}

export const suites: readonly Suite[] = [
  {
    ...suite('plant', [140, 16], (options) =>
      runPlantBench({ ...options, seconds: Math.max(options.seconds, plantSecondsMin) }),
    ),
    note: 'An acknowledgement [means something different in each system](../docs/internals/plant.md), and the highest rates of mosquitto and the stack are "at least", because their clients limit them too. The p99 is the wait for an acknowledgement. With replicas, reports from slow senders wait up to `lingerMax` (200 ms by default) for a larger batch, which saves CPU time.',
  },
  {
    name: 'storms',
    summary: '10,000 MQTT devices connect at once, and again after all three nodes are killed, beside RabbitMQ',
    note: '[The method](METHOD.md#reconnect-storms) says what each system does and guarantees. A system without `served s` did not serve the fleet within the limit.',
    minutes: 5,
    shortMinutes: 0,
    measure: measureStorms,
  },
  suite('copies', [2.5, 2.5]),
  suite('rpc', [18, 2.5]),
  suite('lone', [0.6, 0.6]),
  suite('release', [3]),
  suite('mqtt', [5, 1], runMqttBench),
  program('mqtt-sessions', [5, 0.7]),
  suite('rules', [2, 0.5]),
  {
    ...suite('bus', [12]),
    note: 'scalebus can exceed `limit`, because it compiles an encoder for each event shape. `limit` encodes with msgpackr, as `scalebus-msgpackr` does.',
  },
  suite('log', [4]),
  suite('objects', [4]),
  suite('jobs', [4], runJobsBench),
  suite('registry', [7]),
  suite('gateway', [3]),
  suite('bridge', [3]),
  {
    ...suite('history', [14], runHistoryBench),
    note: 'The goals are for 2,000 devices. A smaller run cannot show that they are met, because its largest query is too short.',
  },
  {
    ...suite('failure', [3]),
    note: 'The column `lost` is not comparable between systems. For scalebus it includes the events that were accepted for the failed node after the signal. The other systems do not say how many receivers an event has, so only events from before the signal count for that node.',
  },
  suite('startup', [1]),
  suite('local', [4]),
  {
    ...suite('latency', [3]),
    note: 'Here `ops/s` is the offered load, which is half of the highest rate of each system. A slower system can therefore have the shorter delays.',
  },
  suite('stream', [3]),
  suite('scale', [4]),
  suite('interest', [1]),
  suite('processes', [2], runProcessesBench),
  program('console', [1]),
  {
    ...program('tenants', [8]),
    note: 'The 150 rules get more messages than their [CPU quota](../docs/reference/limits.md#rules-of-a-tenant) admits, so they are throttled. `p99 ms` is the delay of the other tenant.',
  },
  {
    ...program('stalls', [12]),
    note: '`turn ms` is CPU time, including garbage collection. Each case runs once, so a turn can differ twofold between runs. The goal is 100 ms, or 300 ms for trusted input, such as that of an edge. The last table has the longest turn of each group, and all others that miss the goal.',
  },
  program('devices', [4]),
  program('files', [1]),
  program('rollouts', [1]),
  program('work', [2]),
  {
    ...program('fleet', [13]),
    note: 'All nodes and devices share the cores of one machine, so the reconnects after the kill overload it. `broken connections` also counts the attempts that were refused.',
  },
  program('device-directory', [2], 'bench/devices/directory.ts'),
  program('wanted-state', [3], 'bench/devices/wanted.ts'),
  {
    name: 'soak',
    summary: 'three nodes of the plant for a long time, with reconnects and one restart',
    note: `${flatnessText} [The soak](../docs/internals/plant.md#the-soak) has the details.`,
    minutes: soakMinutes + 1,
    shortMinutes: 0,
    measure: runSoak,
  },
];

/** The suites of a run. Unless they are named, a smoke run and a budget leave out those whose length they cannot set. */
export function chooseSuites({ suites: names, short, smoke, budgetSeconds }: BenchOptions): readonly Suite[] {
  const isLimited = smoke || budgetSeconds !== undefined;
  return suites.filter(({ name, shortMinutes }) => {
    if (short && shortMinutes === 0) return false;
    return names?.includes(name) ?? (!isLimited || benches.some((one) => one.name === name));
  });
}
