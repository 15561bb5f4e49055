/**
 * The modules of `src`, which of them may import which, and what each may use from outside: the tables behind
 * docs/architecture.md. Adding a line here is a decision about the architecture.
 */

/** A package or Node module that a module may use. */
export interface Permit {
  readonly name: RegExp;
  /** Only these files of the module may use it. */
  readonly files?: RegExp;
  /** Must be loaded by `import()`, because a user may not have installed it; types may be imported. */
  readonly dynamic?: boolean;
}

/** Every other module may import these. */
export const base: readonly string[] = ['core', 'spi'];
const protocols = [
  'protocol/swim',
  'protocol/rsocket',
  'protocol/table',
  'protocol/rpc',
  'protocol/bus',
  'protocol/log',
  'protocol/stream',
  'protocol/rule',
  'protocol/placement',
  'protocol/raft',
  'protocol/registry',
  'protocol/mqtt',
  'protocol/presence',
  'protocol/bridge',
];
/** The modules with a job of their own. `runtime`, `cli` and `testing` may import all of them. */
export const innerModules: readonly string[] = [
  'codec',
  'transport',
  'cluster/membership',
  'cluster/link',
  'cluster/table',
  'cluster/rpc',
  'cluster/placement',
  'storage',
  'stream',
  'object',
  'edge',
  'shared',
  'registry/jobs',
  'registry/client',
  'registry/resources',
  'registry/embedded',
  'access',
  'registry/external',
  'bridge/ends',
  'bus',
  'bus/lanes',
  'bus/cluster',
  'network',
  'broker',
  'bridge',
  'device/directory',
  'device/session',
  'device/gateway',
  'device/models',
  'device/protocols',
  'device/profiles',
  'rule',
  'console',
];

/** Each module with the modules that it may import, itself aside. A module that is not named here may not exist. */
export const mayImport: Readonly<Record<string, readonly string[]>> = {
  core: [],
  spi: ['core'],
  // State machines do not import each other.
  'protocol/swim': base,
  'protocol/rsocket': base,
  'protocol/table': base,
  'protocol/rpc': base,
  'protocol/bus': base,
  'protocol/log': base,
  'protocol/stream': base,
  'protocol/rule': base,
  'protocol/placement': base,
  'protocol/raft': base,
  'protocol/registry': base,
  'protocol/mqtt': base,
  'protocol/presence': base,
  'protocol/bridge': base,
  codec: base,
  transport: base,
  'cluster/membership': [...base, 'protocol/swim'],
  'cluster/link': [...base, 'protocol/rsocket'],
  'cluster/table': [...base, 'protocol/table'],
  'cluster/rpc': [...base, 'protocol/rpc'],
  'cluster/placement': [...base, 'protocol/placement'],
  storage: [...base, 'protocol/log'],
  stream: [...base, 'protocol/log', 'protocol/stream'],
  object: base,
  edge: base,
  shared: base,
  'registry/jobs': [...base, 'registry/client'],
  'registry/client': base,
  'registry/resources': base,
  'registry/embedded': [...base, 'protocol/log', 'protocol/raft', 'protocol/registry'],
  access: base,
  'registry/external': [...base, 'protocol/registry'],
  'bridge/ends': [...base, 'bridge'],
  bus: [...base, 'protocol/bus'],
  'bus/lanes': [...base, 'protocol/bus', 'bus'],
  'bus/cluster': [...base, 'protocol/bus', 'bus', 'bus/lanes'],
  network: [...base, 'protocol/mqtt'],
  broker: [...base, 'protocol/mqtt'],
  bridge: [...base, 'protocol/bridge', 'protocol/log', 'protocol/mqtt'],
  'device/directory': [...base, 'protocol/presence'],
  'device/session': base,
  'device/gateway': base,
  'device/models': base,
  'device/protocols': [...base, 'device/models'],
  'device/profiles': [...base, 'device/models', 'device/protocols'],
  rule: [...base, 'protocol/rule'],
  console: base,
  runtime: [...base, ...protocols, ...innerModules],
  cli: [...base, ...protocols, ...innerModules, 'runtime'],
  testing: [...base, ...protocols, ...innerModules, 'runtime'],
  'clients/browser': [...base, 'bus', 'cluster/rpc'],
  'clients/nestjs': [...base, 'cluster/rpc', 'runtime'],
  // src/index.ts
  '.': [...base, ...protocols, ...innerModules, 'runtime'],
};

/**
 * RxJS by its parts: the main entry loads all of it, 80 ms of CPU that every start of a node would pay. Types may come from there.
 * What only programs of users load may take the main entry.
 */
export const rxjs: readonly Permit[] = [
  { name: /^rxjs\/internal\// },
  { name: /^rxjs$/, files: /\/conformance\/[\w-]+\.ts$/ },
  { name: /^rxjs$/, dynamic: true },
];
const node: Permit = { name: /^node:/ };

/** Each module with what it may use from outside the source. A module that is not named here uses nothing. */
export const mayUse: Readonly<Record<string, readonly Permit[]>> = {
  // Types only: interfaces of streams name Observable.
  spi: [{ name: /^rxjs$/, dynamic: true }],
  codec: [{ name: /^msgpackr$/ }],
  transport: [{ name: /^node:(net|tls|dgram|http|stream|fs)$/ }, { name: /^ws$/ }],
  'cluster/link': [
    {
      name: /^rsocket-(core|tcp-client|tcp-server|flowable)(\/|$)/,
      files: /\/(rsocket-js[\w-]*|[\w-]+-adapter)\.ts$/,
      dynamic: true,
    },
  ],
  'cluster/rpc': [
    ...rxjs,
    { name: /^@opentelemetry\/api$/ },
    { name: /^node:async_hooks$/ },
    // The trace API is required when it is in the process already; see call-scope.
    { name: /^node:module$/ },
    { name: /^@standard-schema\/spec$/ },
  ],
  shared: [...rxjs],
  'registry/jobs': [...rxjs, { name: /^croner$/ }],
  'registry/client': [...rxjs],
  'registry/resources': [{ name: /^yaml$/ }],
  'device/protocols': [{ name: /^node:zlib$/ }],
  'device/profiles': [{ name: /^@marcbachmann\/cel-js$/ }],
  bus: [...rxjs],
  stream: [...rxjs],
  rule: [{ name: /^@marcbachmann\/cel-js(\/|$)/ }, { name: /^yaml$/ }, { name: /^croner$/ }],
  console: [{ name: /^(node:(http|stream)|ws)$/ }],
  network: [{ name: /^(mqtt|coap)-packet$/ }, { name: /^(ws|node:(buffer|http|stream))$/, files: /\/http\// }],
  'registry/external': [
    { name: /^(node:(net|tls|https?|stream\/consumers)|yaml)$/ },
    { name: /^(mysql2\/promise|pg)$/, dynamic: true },
  ],
  'bridge/ends': [
    { name: /^node:buffer$/ },
    { name: /^node:(crypto|http[s2]?|net|tls|util|zlib)$/ },
    { name: /^(@platformatic\/kafka|@nats-io\/.+|@redis\/client|mysql2\/promise|pg)$/, dynamic: true },
    { name: /^(rocketmq-client-nodejs\/|google-protobuf\/)/, dynamic: true },
  ],
  runtime: [
    { name: /^yaml$/, files: /\/products\// },
    node,
    ...rxjs,
    { name: /^csv-parse\/sync$/ },
    { name: /^mqtt-packet$/, files: /\/mqtt-load\.ts$/ },
    { name: /^@opentelemetry\/api$/, files: /\/telemetry\// },
    { name: /^(jose|bcryptjs)$/, files: /\/broker\// },
    { name: /^(pg|mysql2\/promise|nodemailer)$/, dynamic: true },
  ],
  cli: [node, { name: /^(commander|yaml|log-update|picocolors|csv-parse(\/sync)?)$/ }],
  // Simulated MQTT clients do not share their packet code with the broker.
  testing: [node, ...rxjs, { name: /^mqtt-packet$/ }],
  // NestJS has loaded all of RxJS already.
  'clients/nestjs': [{ name: /^(@nestjs\/(common|core|microservices)|rxjs|node:crypto)$/ }],
};

/** Modules that may name `Buffer`; all others use `Uint8Array`. */
export const mayNameBuffer: ReadonlySet<string> = new Set([
  'codec',
  'transport',
  'registry/external',
  'bridge/ends',
  // Its packet parser and generator take and return Buffers.
  'network',
]);

/** Files that load modules of users, whose names are known at run time only. */
export const loadsModules: RegExp =
  /^src\/(cli\/load-extensions|runtime\/console\/packed-page|runtime\/resources\/resource-code)\.ts$/;

/** Files that may read the real clock and real randomness. */
export const realTime: RegExp = /^src\/(runtime\/|clients\/browser\/|testing\/(sim-cli|real-[\w-]+)\.ts$)/;

/**
 * The module that a file of `src` belongs to: the longest folder that `mayImport` names, `.` for `src/index.ts`,
 * and the file's own folder when none is named. A file outside `src` belongs to no module.
 */
export function moduleOf(path: string): string | undefined {
  if (!path.startsWith('src/')) return undefined;
  if (path === 'src/index.ts') return '.';
  const folders = path.split('/').slice(1, -1);
  for (let length = folders.length; length > 0; length -= 1) {
    const name = folders.slice(0, length).join('/');
    if (mayImport[name] !== undefined) return name;
  }
  return folders.join('/') || path;
}
