/** Every system that the bench knows, in the order in which rounds go. */
import { join } from 'node:path';
import type { Entry, Kind, ServerProgram } from './contender.ts';
import { listCopyEntries } from './copies/entries.ts';
import { listJobEntries } from './jobs/entries.ts';
import { ruleEntries } from './rules/entries.ts';
import { rootDir } from './harness/paths.ts';
import type { Payload } from './payload.ts';

export const natsServer: ServerProgram = {
  program: 'nats-server',
  get: 'go install github.com/nats-io/nats-server/v2@latest; NATS_SERVER may name the program',
  args: (port) => ['--addr', '127.0.0.1', '--port', port.toString()],
};

/** Earlier versions of 2.10 accept `sync_interval: always`, but do not apply it to their Raft logs. */
export const syncedNatsServer: ServerProgram = { ...natsServer, versionMin: '2.10.23' };
const redisServer: ServerProgram = {
  program: 'redis-server',
  get: 'apt-get install redis-server',
  // No persistence: publish and subscribe never touch the disk.
  args: (port) => ['--bind', '127.0.0.1', '--port', port.toString(), '--save', '', '--appendonly', 'no'],
};
const mosquitto: ServerProgram = {
  program: 'mosquitto',
  get: 'apt-get install mosquitto',
  args: (port) => ['-p', port.toString(), '-c', join(rootDir, 'bench/peers/mosquitto.conf')],
};

/** scalebus. */
export const itself: Entry = {
  name: 'scalebus',
  family: 'scalebus',
  module: 'bench/ours/node.ts',
  variant: '',
  does: ['rules', 'rpc', 'bus', 'stream', 'cluster', 'local', 'registry', 'log', 'copies', 'jobs'],
  settings: 'defaults',
  packages: [],
  groups: true,
  confirms: true,
};
const msgpackrAlone: Entry = {
  ...itself,
  name: 'scalebus-msgpackr',
  family: 'scalebus-msgpackr',
  variant: 'msgpackr',
  does: ['rpc', 'bus'],
  only: 'iot',
  settings: "defaults but compiledShapes: false, so that every object travels in msgpackr's format with shared records",
};
const awakeItself: Entry = {
  ...itself,
  name: 'scalebus-awake',
  family: 'scalebus-awake',
  variant: 'awake',
  does: ['rpc', 'bus'],
  ofLimit: 'limit-awake',
  byName: true,
  settings: 'defaults but awakeMax: 500us, so that a process stays awake for the answer to what it sent',
};
const roomyItself: Entry = {
  ...itself,
  name: 'scalebus-heap',
  family: 'scalebus-heap',
  does: ['rpc', 'bus'],
  byName: true,
  joins: [
    'rpc 4 KiB x64',
    'rpc 16 KiB x64',
    'rpc 1 MiB x4',
    'rpc 1 MiB x1',
    'rpc 15 MiB x1',
    'rpc 100 B x8 beside 15 MiB',
  ],
  nodeFlags: ['--initial-old-space-size=64'],
  settings: 'defaults, in processes started with --initial-old-space-size=64, as its guide advises for large payloads',
};
const releasedItself: Entry = {
  ...itself,
  name: 'scalebus-0.4.0',
  family: 'scalebus-0.4.0',
  does: ['rpc', 'bus', 'cluster'],
  byName: true,
  settings: 'defaults of that release, built from the history of the clone; only in the benches lone, mqtt and release',
};
const limit: Entry = {
  name: 'limit',
  family: 'limit',
  module: 'bench/limit/limit.ts',
  variant: 'tcp',
  does: ['rpc', 'bus', 'stream', 'log', 'jobs'],
  settings: '64 KiB slab, one write a turn, 256 KiB receive buffer; msgpackr shared structures',
  packages: [],
};

/** All contenders: ours, the limits, then the peers. */
export const entries: readonly Entry[] = [
  itself,
  msgpackrAlone,
  awakeItself,
  roomyItself,
  releasedItself,
  limit,
  {
    ...limit,
    name: 'limit-awake',
    family: 'limit-awake',
    variant: 'awake',
    does: ['rpc'],
    ofLimit: 'limit-awake',
    byName: true,
    settings: `${limit.settings}; stays awake for up to 500 us after a write, until a frame comes, as scalebus-awake does`,
  },
  {
    ...limit,
    name: 'limit-unix',
    family: 'limit-unix',
    variant: 'unix',
    does: ['rpc', 'bus', 'stream', 'log'],
    byName: true,
    joins: ['rpc 100 B x64', 'bus 1:1 16 B'],
    settings: `${limit.settings}; Unix socket`,
  },
  {
    name: 'bare-node',
    family: 'bare-node',
    module: 'bench/limit/bare-node.ts',
    variant: '',
    does: ['cluster'],
    settings: 'a process that does nothing',
    packages: [],
  },
  ...moleculer(),
  ...nats(),
  ...listCopyEntries(syncedNatsServer),
  ...listJobEntries(redisServer),
  {
    name: 'redis',
    family: 'redis',
    module: 'bench/peers/redis.ts',
    variant: '',
    does: ['bus'],
    settings: 'ioredis, automatic pipelining, JSON for objects',
    packages: ['ioredis'],
    broker: redisServer,
  },
  {
    name: 'mosquitto',
    family: 'mqtt',
    module: 'bench/peers/mqtt.ts',
    variant: '',
    does: ['bus'],
    settings: 'no delay in the broker; as an event bus, with mqtt.js, QoS 0 and JSON for objects',
    packages: ['mqtt'],
    broker: mosquitto,
  },
  {
    name: 'aedes',
    family: 'mqtt',
    module: 'bench/peers/mqtt.ts',
    variant: '',
    does: ['bus'],
    settings: 'no delay in the broker; as an event bus, with mqtt.js, QoS 0 and JSON for objects',
    packages: ['mqtt', 'aedes'],
    broker: 'own',
  },
  ...zeromq(),
  {
    name: 'grpc',
    family: 'grpc',
    module: 'bench/peers/grpc.ts',
    variant: '',
    does: ['rpc', 'stream'],
    settings: 'grpc-js, one channel, bytes method; msgpackr shared for objects',
    packages: ['@grpc/grpc-js'],
  },
  {
    name: 'rsocket-java',
    family: 'java',
    module: 'bench/peers/java/rsocket/Echo.java',
    variant: '',
    does: ['rpc'],
    settings: '1.1.5, TCP with epoll, zero-copy payloads, no routing, parallel collector, no leak detection',
    packages: [],
    java: true,
    only: 'bytes',
  },
  {
    name: 'scalecube',
    family: 'java',
    module: 'bench/peers/java/scalecube/Echo.java',
    variant: '',
    does: ['rpc'],
    settings:
      'services 2.10.25, TCP with epoll, Jackson for headers and data, fixed route, parallel collector, no leak detection',
    packages: [],
    java: true,
    only: 'bytes',
  },
  {
    name: 'cote',
    family: 'cote',
    module: 'bench/peers/cote.ts',
    variant: '',
    does: ['rpc', 'bus'],
    settings: 'own JSON protocol over TCP',
    packages: ['cote'],
  },
  ...rsocket(),
  ...stores(),
  ...ruleEntries,
  ...local(),
];

function moleculer(): Entry[] {
  const base: Entry = {
    name: 'moleculer',
    family: 'moleculer',
    module: 'bench/peers/moleculer.ts',
    variant: 'JSON',
    does: ['rpc', 'bus', 'stream', 'cluster', 'local'],
    settings: 'TCP transporter, JSON, no metrics, no validator, no context tracking; broadcast',
    packages: ['moleculer'],
    groups: true,
  };
  const settings = (serializer: string): string => base.settings.replace('JSON', serializer);
  return [
    base,
    {
      ...base,
      name: 'moleculer-notepack',
      variant: 'Notepack',
      does: ['rpc', 'bus'],
      settings: settings('Notepack'),
    },
    {
      ...base,
      name: 'moleculer-cbor',
      variant: 'CBOR',
      does: ['rpc', 'bus'],
      settings: settings('CBOR'),
    },
  ];
}

function nats(): Entry[] {
  const base: Entry = {
    name: 'nats',
    family: 'nats',
    module: 'bench/peers/nats.ts',
    variant: 'JSON',
    does: ['rpc', 'bus', 'cluster'],
    settings: 'transport-node, callbacks, no traces of requests, one message an event, JSON for objects',
    packages: ['@nats-io/transport-node'],
    groups: true,
    broker: natsServer,
  };
  return [
    base,
    {
      ...base,
      name: 'nats-msgpackr',
      variant: 'msgpackr',
      does: ['rpc', 'bus'],
      only: 'iot',
      settings: 'transport-node, callbacks, no traces of requests, one message an event, msgpackr',
    },
    {
      ...base,
      name: 'nats-go',
      module: 'bench/peers/go/echo.go',
      does: ['rpc'],
      only: 'bytes',
      settings: 'nats.go on both sides, all answers on one subscription',
      packages: [],
      go: true,
    },
    {
      ...base,
      name: 'nats-batched',
      variant: 'batched',
      does: ['bus'],
      only: 'iot',
      settings: 'transport-node, callbacks, batches of 64 by the application, msgpackr shared',
    },
  ];
}

function zeromq(): Entry[] {
  const base: Entry = {
    name: 'zeromq',
    family: 'zeromq',
    module: 'bench/peers/zeromq.ts',
    variant: 'single',
    does: ['rpc', 'bus'],
    settings: 'publish/subscribe and dealer/router, water marks off, msgpackr shared for objects',
    packages: ['zeromq'],
  };
  const settings = 'as zeromq, batches of 64 by the application, msgpackr shared';
  return [base, { ...base, name: 'zeromq-batched', variant: 'batched', does: ['bus'], only: 'iot', settings }];
}

function stores(): Entry[] {
  const base = { module: 'bench/registry/child.ts', variant: '', does: ['registry' as const], packages: [] };
  const batched = 'through our driver, which puts concurrent commits into one transaction';
  return [
    {
      ...base,
      name: 'scalebus-one-voter',
      family: 'scalebus-one-voter',
      variant: 'one',
      settings: 'one voter, to compare with a database without replicas',
    },
    {
      ...base,
      name: 'etcd',
      family: 'etcd',
      store: 'etcd',
      settings: 'three servers, through our driver and the JSON gateway',
    },
    {
      ...base,
      name: 'etcd-grpc',
      family: 'etcd',
      store: 'etcd',
      variant: 'grpc',
      settings: 'three servers, bare gRPC on one connection',
    },
    { ...base, name: 'zookeeper', family: 'zookeeper', store: 'zookeeper', settings: `three servers, ${batched}` },
    { ...base, name: 'mariadb', family: 'mariadb', store: 'mysql', settings: `one server, ${batched}` },
    {
      ...base,
      name: 'postgresql',
      family: 'postgresql',
      store: 'postgresql',
      settings: `one server; as a registry, ${batched}`,
    },
  ];
}

function rsocket(): Entry[] {
  return [
    {
      name: 'rsocket-0.0.27',
      family: 'rsocket',
      module: 'bench/peers/rsocket-old.ts',
      variant: '',
      does: ['rpc', 'bus', 'stream'],
      settings: 'BufferEncoders and no delay on both transports; msgpackr shared for objects; fire-and-forget',
      packages: ['rsocket-core'],
    },
    {
      name: 'rsocket-alpha.3',
      family: 'rsocket',
      module: 'bench/peers/rsocket-alpha.ts',
      variant: '',
      does: ['rpc', 'bus', 'stream'],
      settings: 'no delay on both transports; msgpackr shared for objects; fire-and-forget',
      packages: ['rsocket-core-alpha'],
    },
  ];
}

function local(): Entry[] {
  const base = { module: 'bench/peers/local.ts', does: ['local' as const], packages: [] };
  return [
    { ...base, name: 'rxjs', family: 'rxjs', variant: 'rxjs', settings: 'a Subject for each topic' },
    { ...base, name: 'events', family: 'events', variant: 'events', settings: 'EventEmitter of Node' },
    {
      ...base,
      name: 'eventemitter2',
      family: 'eventemitter2',
      variant: 'eventemitter2',
      settings: 'delimiter /, and wildcard only in the cases with wildcards',
      packages: ['eventemitter2'],
    },
    {
      ...base,
      name: 'mqemitter',
      family: 'mqemitter',
      variant: 'mqemitter',
      settings: 'concurrency 0 (no limit)',
      packages: ['mqemitter'],
    },
  ];
}

/** Which contenders a run takes. */
export interface Choice {
  readonly kind: Kind;
  readonly ours: boolean;
  readonly peers: readonly string[];
  readonly payload?: Payload | undefined;
}

/** The contenders of a run, in order. Throws RangeError for an unknown name. */
export function chooseEntries({ kind, ours: withOurs, peers, payload }: Choice): Entry[] {
  for (const peer of peers) {
    const known = peer === 'all' || entries.some(({ name, family }) => name === peer || family === peer);
    if (!known) throw new RangeError(`no contender is called ${peer}; see --list`);
  }
  return entries.filter(({ name, family, does, only, byName = false }) => {
    if (!does.includes(kind)) return false;
    if (only !== undefined && payload !== undefined && (only === 'iot') !== (payload === 'iot')) return false;
    if (family.startsWith('scalebus') && !withOurs) return false;
    return name === 'scalebus' || peers.includes(name) || peers.includes(family) || (!byName && peers.includes('all'));
  });
}

/** Says whether a contender is a program in another language. */
export function isProgram({ java, go }: Entry): boolean {
  return java === true || go === true;
}

/** Who takes part in a case unasked. */
export function joinersOf(bench: string, name: string): string[] {
  return entries.flatMap((entry) => (entry.joins?.includes(`${bench} ${name}`) === true ? [entry.name] : []));
}

/** The family of a contender's name. */
export function familyOf(peer: string): string {
  return entries.find(({ name }) => name === peer)?.family ?? peer;
}
