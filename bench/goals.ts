/** The goals at the top of the page. Each is computed from the figures of one run. */
import type { Cell, Goal } from './harness/verdicts.ts';

/** The names of the cases of `plant`. */
export function toPlantCase(rate: number, devices = 3000, lingerMaxMs?: number): string {
  return `${rate} a second from ${devices} devices${lingerMaxMs === undefined ? '' : `, lingerMax ${lingerMaxMs}`}`;
}

export const ordinaryCase = 'ordinary fleet of 10000 devices';

/** Devices with persistent sessions that report to three nodes with a rule and a history. */
export interface Fleet {
  readonly title: string;
  readonly devices: number;
  readonly intervalSeconds: number;
  readonly lingerMaxMs?: number;
}

/** The measured rows of the guide to sizing. Each has one long round. */
export const sizedFleets: readonly Fleet[] = [
  { title: 'sizing: 1000 devices every 60 s', devices: 1000, intervalSeconds: 60 },
  { title: ordinaryCase, devices: 10_000, intervalSeconds: 60 },
  { title: 'sizing: 10000 devices every 10 s', devices: 10_000, intervalSeconds: 10 },
];

const toLingerCase = (lingerMaxMs: number): string => `10000 devices every 60 s, lingerMax ${lingerMaxMs}`;

/** The short linger that the README shows. */
export const shortLingerMs = 10;
export const shortLingerCase = toLingerCase(shortLingerMs);

/** The ordinary fleet with a fast acknowledgement, which is the fair case beside a broker that never waits for a batch. */
const shortLingerFleets: readonly Fleet[] = [0, shortLingerMs].map((lingerMaxMs) => ({
  title: toLingerCase(lingerMaxMs),
  devices: 10_000,
  intervalSeconds: 60,
  lingerMaxMs,
}));

/** All cases with one long round. */
export const allFleets: readonly Fleet[] = [...sizedFleets, ...shortLingerFleets];

/** The names of the cases of `storms`. */
export function toStormCase(
  {
    count,
    tls,
    lingerMaxMs,
  }: { readonly count: number; readonly tls: boolean; readonly lingerMaxMs?: number | undefined },
  phase: string,
): string {
  const linger = lingerMaxMs === undefined ? '' : `, lingerMax ${lingerMaxMs}`;
  return `${count} devices${tls ? ' with TLS' : ''}${linger}: ${phase}`;
}

export const stormCase = toStormCase({ count: 10_000, tls: false }, 'blackout');

/** The cases of `jobs` that have peers. */
export const jobCases = { batches: 'batches of 500, concurrency 200', single: 'single starts, concurrency 8' } as const;

export const highestCase = 'highest rate of 3000 devices';
export const idleCase = 'idle with 1000 devices';
export const soakCase = 'soak of 30 minutes';

const three = 'scalebus-three-nodes';
const persistent = 'pairs, QoS 1, singly, persistent';

const plantCpu = (peer: string, rate: number, devices?: number, lingerMaxMs?: number): Cell => [
  toPlantCase(rate, devices, lingerMaxMs),
  peer,
  'CPU us',
];
const mqttCpu = (name: string, peer: string): Cell => [name, peer, 'CPU us'];
const besideSession = (kind: string): Cell => [`50 pairs, QoS 1, ${kind}, 1 at a time`, 'scalebus', 'same node us'];

/** `lingerMaxMs` is for the goal of the wait, at rates at which reports would otherwise linger. */
function ofRate(rate: number, atMost: number, lingerMaxMs?: number): Goal[] {
  const text = `three nodes, ${rate.toLocaleString('en')} reports a second`;
  return [
    {
      bench: 'plant',
      text: `${text}: CPU relative to mosquitto`,
      of: plantCpu(three, rate),
      by: plantCpu('mosquitto', rate),
      atMost,
    },
    {
      bench: 'plant',
      text: `${text}: CPU relative to the bare limit`,
      of: plantCpu(three, rate),
      by: plantCpu('limit', rate),
      atMost: 2,
    },
    {
      bench: 'plant',
      text: `${text}${lingerMaxMs === undefined ? '' : `, lingerMax ${lingerMaxMs}`}: p99 of the acknowledgement, ms`,
      of: [toPlantCase(rate, 3000, lingerMaxMs), three, 'p99 ms'],
      atMost: 50,
    },
  ];
}

function beside(name: string, peer: string, figure = 'ops/s'): Pick<Goal, 'of' | 'by'> {
  return { of: [name, 'scalebus', figure], by: [name, peer, figure] };
}

/** In the order of the page. */
export const goals: readonly Goal[] = [
  ...ofRate(500, 6, 0),
  ...ofRate(3000, 4, 0),
  ...ofRate(12_000, 2.5),
  {
    bench: 'plant',
    text: 'one node, 3,000 reports a second: CPU relative to the stack with PostgreSQL',
    of: plantCpu('scalebus-one-node', 3000),
    by: plantCpu('stack', 3000),
    atMost: 1,
  },
  {
    bench: 'plant',
    text: 'idle node of three, 1,000 devices: % of a core',
    of: [idleCase, three, '% of a core'],
    atMost: 0.5,
  },
  {
    bench: 'plant',
    // By default, only the reports of the larger fleet would linger.
    text: 'ten times the devices at the same rate, lingerMax 0: CPU',
    of: plantCpu(three, 3000, 15_000, 0),
    by: plantCpu(three, 3000, 1500, 0),
    atMost: 1.3,
  },
  {
    bench: 'soak',
    text: 'soak of 30 minutes: figures that are not flat',
    of: [soakCase, three, 'not flat'],
    atMost: 0,
  },
  {
    bench: 'mqtt',
    text: 'MQTT QoS 1 singly across three nodes: CPU for a persistent session relative to a clean one',
    of: mqttCpu(persistent, 'scalebus-3-nodes'),
    by: mqttCpu('pairs, QoS 1, singly', 'scalebus-3-nodes'),
    atMost: 2.5,
  },
  {
    bench: 'mqtt-sessions',
    text: 'the same with both clients on one node of the three',
    of: besideSession('persistent'),
    by: besideSession('clean'),
    atMost: 2.5,
  },
  ...[0, 1].map((qos) => ({
    bench: 'mqtt',
    text: `MQTT QoS ${qos} singly on one node: CPU relative to mosquitto`,
    ...beside(`pairs, QoS ${qos}, singly`, 'mosquitto', 'CPU us'),
    atMost: 1.1,
  })),
  {
    bench: 'rules',
    text: '5-minute average of 100,000 devices: rate relative to a hand-written handler',
    ...beside('5-minute average of 100,000 devices', 'limit-handler'),
    atLeast: 0.6,
  },
  ...['write, synced', 'write, no sync', 'read'].map((name) => ({
    bench: 'copies',
    text: `stream with three replicas, ${name}: rate relative to JetStream`,
    ...beside(name, 'jetstream'),
    atLeast: 2,
  })),
  {
    bench: 'rpc',
    text: 'calls, 100 B, 64 in flight: rate relative to rsocket-java',
    ...beside('100 B x64', 'rsocket-java'),
    atLeast: 1.3,
  },
  {
    bench: 'rpc',
    text: 'calls, 100 B, 64 in flight: rate relative to bare sockets',
    ...beside('100 B x64', 'limit'),
    atLeast: 0.7,
  },
  {
    bench: 'rpc',
    text: 'calls, 100 B, 1,024 in flight: rate relative to bare sockets',
    ...beside('100 B x1024', 'limit'),
    atLeast: 0.6,
  },
  ...['call', 'event'].map((name) => ({
    bench: 'lone',
    text: `a lone ${name}: median delay relative to the release 0.4.0`,
    ...beside(name, 'scalebus-0.4.0', 'p50 us'),
    atMost: 1,
  })),
];

/** The contenders that the goals need in a case. */
export function listNeeded(bench: string, name: string): string[] {
  return goals
    .flatMap((goal) => (goal.bench === bench ? [goal.of, ...(goal.by === undefined ? [] : [goal.by])] : []))
    .flatMap(([one, peer]) => (one === name ? [peer] : []));
}
