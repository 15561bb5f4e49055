/**
 * The folders of `src` in their order, and what they may use from outside: the rules behind docs/architecture.md.
 * The order of the features is that of their list in the source, so a new feature needs no line here.
 */
import { readFileSync } from 'node:fs';

/** A package or Node module, and the files that may use it. */
export interface Permit {
  readonly name: RegExp;
  /** Matches paths below `src/`. */
  readonly files: RegExp;
  /** Must be loaded by `import()`, because a user may not have installed it; types may be imported. */
  readonly dynamic?: boolean;
}

/** The folders in `state/` and `features/`, in the order of the list of features. */
export const featureFolders: readonly string[] = readFeatureFolders();

/** A folder may import only the folders before it. A folder that is not named here may not exist. */
export const folders: readonly string[] = [
  'base',
  'config',
  'io',
  'cluster',
  'expression',
  'host',
  ...featureFolders,
  'node',
  'console',
  'cli',
  'clients',
  'testing',
  // src/index.ts
  '.',
];

const usesRxjs = /^(cluster\/(membership|bus|rpc)|host|state|features|node|testing)\//;
const connectors = /^features\/bridges\/connectors\//;

/** Files of features that use Node.js themselves. All others use it through `io/`. */
const featuresWithNode = [
  /^state\/registry\/(external\/|registry-config\.ts$)/,
  /^state\/resources\/(api\/resource-(code|files)|kinds|start)\.ts$/,
  /^features\/devices\/(network\/http\/|(listeners\/open-device-listener|products\/product-files)\.ts$)/,
  /^features\/files\/(http\/|(content-stream|upload|download)\.ts$)/,
  /^features\/devices\/(protocols\/sparkplug\/payload-parts|simulated\/start-simulation)\.ts$/,
  /^features\/broker\/(logins\/|(kinds|listener-options|open-listener)\.ts$)/,
  /^features\/rules\/(cluster\/(action-services|local-host|send-mail|value-text)|node-rules|dry-run\/dry-run-clock)\.ts$/,
  /^features\/bridges\/(connectors\/|file-tools\.ts$)/,
  /^features\/operations\/(backup-directory|mqtt-load)\.ts$/,
];

/** What the source may use from outside. */
export const permits: readonly Permit[] = [
  // The main entry of RxJS loads all of it: 80 ms of CPU that every start of a node would pay. Types may come from there.
  { name: /^rxjs\/internal\//, files: usesRxjs },
  { name: /^rxjs$/, files: usesRxjs, dynamic: true },
  // NestJS has loaded all of RxJS already, and only the tests of users load the conformance suites.
  { name: /^rxjs$/, files: /^(clients\/nestjs|testing\/conformance)\// },
  { name: /^node:/, files: /^(io|node|console|cli|testing)\// },
  { name: /^node:/, files: /^host\/(run-in-one-process|operations-service\/machine-checks)\.ts$|\/commands\// },
  { name: /^node:(async_hooks|module|crypto|util)$/, files: /^(cluster\/rpc|clients\/nestjs)\// },
  ...featuresWithNode.map((files) => ({ name: /^node:/, files })),
  { name: /^msgpackr$/, files: /^io\/codec\// },
  { name: /^ws$/, files: /^(io\/transport|console|features\/devices\/network\/http)\// },
  {
    name: /^yaml$/,
    files: /^(config|cli|state\/(registry\/external|resources)|features\/(rules|devices\/(products|commands)))\//,
  },
  { name: /^rsocket-(core|tcp-client|tcp-server|flowable)(\/|$)/, files: /^cluster\/link\/rsocket-js/, dynamic: true },
  { name: /^@opentelemetry\/api$/, files: /^(cluster\/rpc|node\/telemetry)\// },
  { name: /^@standard-schema\/spec$/, files: /^cluster\/rpc\// },
  { name: /^@marcbachmann\/cel-js(\/|$)/, files: /^(expression|features\/(rules|devices\/profiles))\// },
  { name: /^croner$/, files: /^features\/(jobs|rules)\// },
  { name: /^csv-parse(\/sync)?$/, files: /^features\/(devices\/commands|history\/files|rules)\// },
  { name: /^hyparquet(-writer)?$/, files: /^features\/history\/files\/(read|write)-parquet\.ts$/ },
  { name: /^(fflate|read-excel-file\/universal)$/, files: /^host\/commands\/read-workbook\.ts$/, dynamic: true },
  { name: /^re2js$/, files: /^expression\/patterns\.ts$/ },
  { name: /^coap-packet$/, files: /^features\/devices\/network\/coap\// },
  { name: /^cborg$/, files: /^features\/devices\/formats\/cbor\.ts$/ },
  { name: /^serialport$/, files: /^io\/transport\/serial-lines\.ts$/, dynamic: true },
  { name: /^(jose|bcryptjs)$/, files: /^features\/broker\/logins\// },
  { name: /^(jose|openid-client)$/, files: /^console\/access\/oidc-provider\.ts$/ },
  { name: /^(mysql2(\/promise)?|pg)$/, files: /^(io|features\/bridges\/connectors)\/sql\//, dynamic: true },
  { name: /^pg-connection-string$/, files: /^io\/sql\/(database-url|postgresql-client)\.ts$/ },
  {
    name: /^(pg|mysql2|nodemailer|serialport|rsocket-(core|flowable)|@(platformatic|nats-io|redis)\/.+|(rocketmq-client-nodejs|google-protobuf)\/.+)$/,
    files: /^io\/nodejs\/optional-peers\.ts$/,
    dynamic: true,
  },
  { name: /^(@platformatic\/kafka|@nats-io\/.+|@redis\/client)$/, files: connectors, dynamic: true },
  { name: /^(rocketmq-client-nodejs|google-protobuf)\//, files: connectors, dynamic: true },
  { name: /^(commander|log-update)$/, files: /^cli\// },
  { name: /^picocolors$/, files: /^cli\/|\/commands\// },
  { name: /^@nestjs\/(common|core|microservices)$/, files: /^clients\/nestjs\// },
];

/** Files that may name `Buffer`, because the sockets or parsers that they use do. All others use `Uint8Array`. */
export const mayNameBuffer: RegExp =
  /^src\/(io\/(codec|transport|http-client|sql|tls)|state\/registry\/external|features\/(bridges\/connectors|broker\/gateway|devices\/network))\//;

/** Files that load modules of users, whose names are known at run time only. */
export const loadsModules: RegExp =
  /^src\/(host\/commands\/import-module|cli\/packed-schemas|console\/packed-page|state\/resources\/api\/resource-code)\.ts$/;

/** Files that may read the real clock and real randomness. */
export const realTime: readonly RegExp[] = [
  /^src\/(io\/nodejs|clients\/browser)\//,
  /^src\/(base\/date-text|io\/metrics\/process-usage|cluster\/rpc\/interceptors\/(cache|limit)-calls)\.ts$/,
  /^src\/features\/(devices\/products\/load-protocol|rules\/dry-run\/dry-run-clock)\.ts$/,
  /^src\/host\/operations-service\/machine-checks\.ts$/,
  /^src\/testing\/real-[\w-]+\.ts$/,
];

/**
 * The entry of `folders` that a file of `src` belongs to, and the file's own folder when none is named.
 * A file outside `src` belongs to none.
 */
export function folderOf(path: string): string | undefined {
  if (!path.startsWith('src/')) return undefined;
  if (path === 'src/index.ts') return '.';
  return folders.find((name) => path.startsWith(`src/${name}/`)) ?? (path.split('/').slice(1, -1).join('/') || path);
}

/** The list imports each feature under its name, and is read as text so that the rules load no code of the product. */
function readFeatureFolders(): readonly string[] {
  const text = readFileSync(new URL('../../src/node/features.ts', import.meta.url), 'utf8');
  const imports = text.matchAll(/import \{ (\w+) \} from '\.\.\/((?:state|features)\/[\w-]+)\/feature\.ts'/g);
  const byName = new Map(Array.from(imports, ([, name = '', folder = '']) => [name, folder]));
  const [, list = ''] = /export const features\b[^=]*= \[([^\]]*)\]/.exec(text) ?? [];
  return (list.match(/\w+/g) ?? []).flatMap((name) => byName.get(name) ?? []);
}
