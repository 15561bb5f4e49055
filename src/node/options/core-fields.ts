/**
 * Declares the options that every node has. Each field validates its value, and its doc comment is the user
 * documentation. `flag`, `variable` and `about` give its command-line flag, environment variable and help text. A
 * *link* is the connection between two nodes.
 */

import { keyField } from '../../cluster/access/node-key.ts';
import { accessFields } from '../../cluster/access/options.ts';
import { busFields } from '../../cluster/bus/options.ts';
import type { RsocketAccountAuthenticator, RsocketAuthenticator } from '../../cluster/link/link-options.ts';
import type { Profile } from '../../cluster/membership/node-profiles.ts';
import type { Middleware } from '../../cluster/rpc/context-types.ts';
import { rpcFields } from '../../cluster/rpc/rpc-options.ts';
import type { Field } from '../../config/field.ts';
import {
  address,
  boolean,
  bytes,
  callback,
  choice,
  code,
  converted,
  count,
  duration,
  fields,
  having,
  list,
  pem,
  secret,
  text,
  withMethods,
} from '../../config/kinds.ts';
import { addressToText, findAddress } from '../../base/address.ts';
import { readField } from '../../base/errors.ts';
import { isNodeName } from '../../base/ids.ts';
import { memberMetadataBytesMax } from '../../base/limits.ts';
import { describeGiven } from '../../base/option-checks.ts';
import { utf8Length } from '../../base/text.ts';
import type { Metrics } from '../../io/metrics/api.ts';
import { loggerField } from '../../io/nodejs/choose-logger.ts';
import { dataKeyFields } from './data-key-options.ts';
import { telemetryFields } from '../telemetry/telemetry-options.ts';
import { tagsField } from './node-tags.ts';
import { logLevels } from '../../base/logger.ts';

const awakeUsMax = 10_000;
const nodeName = textMatching('1 to 63 letters, digits, ".", "_" or "-", beginning with a letter or digit', isNodeName);
const seed = textMatching(
  'host:port, [ipv6]:port, dns:name:port, srv:name, env:NAME or file:path',
  (given) => /^(?:dns|srv|file|env):/.test(given) || findAddress(given) !== undefined,
);
const staticNode = fields({
  /** The name of the node. */
  name: having(nodeName, { required: true }),
  /** The address of the node as `host:port`. */
  address: address({ required: true }),
});

/** TLS on links. The common name or an alternative name of the certificate MUST be the name of the node. */
export const linkTlsFields = fields({
  /** The private key of `cert`. */
  key: converted(
    pem({
      secret: true,
      required: true,
      flag: '--tls-key <FILE>',
      variable: 'SCALEBUS_TLS_KEY',
      key: 'tlsKey',
      about: 'private key of --tls-cert',
    }),
    checkPem,
  ),
  /**
   * The certificate of the node, with its chain. Its common name or an alternative name must be the name of the node.
   */
  cert: converted(
    pem({
      required: true,
      flag: '--tls-cert <FILE>',
      variable: 'SCALEBUS_TLS_CERT',
      key: 'tlsCert',
      about: 'certificate for TLS on links, with the name of the node',
    }),
    checkPem,
  ),
  /** The CA certificates used to verify other nodes. */
  ca: converted(
    pem({
      required: true,
      flag: '--tls-ca <FILE>',
      variable: 'SCALEBUS_TLS_CA',
      key: 'tlsCa',
      about: 'CA certificates for verifying nodes and operators',
    }),
    checkPem,
  ),
  /** Requests a certificate from other nodes too. */
  mutual: boolean({ defaultValue: true }),
  /** The passphrase of an encrypted `key`. */
  passphrase: secret({ variable: 'SCALEBUS_TLS_PASSPHRASE' }),
  /** The certificate revocation list. */
  crl: pem({ flag: '--tls-crl <FILE>', variable: 'SCALEBUS_TLS_CRL', about: 'certificate revocation list' }),
});

/** The options for a node's identity and for how it reaches other nodes. */
export const memberFields = fields({
  /**
   * The name of the node: 1 to 63 letters, digits, `.`, `_` or `-`. It must be unique in the cluster. A data directory
   * remembers it for the next start. Without a name and a data directory, a node is a new member after each restart.
   * @defaultValue the name in the data directory, or `node-` and a random suffix
   */
  name: having(nodeName, { flag: '--name <NAME>', variable: 'SCALEBUS_NAME', about: 'unique name of the node' }),
  /**
   * Defaults for one kind of network: `local()`, `lan(nodes)` or `wan(nodes)`. It sets `host`, `port`, `seeds`,
   * `joinTimeout` and how fast
   * failures are detected. `nodes` is the expected size and not a limit. @defaultValue `local()`
   */
  profile: code<Profile>('local(), lan() or wan()', (value) => hasAll(value, ['kind', 'host', 'ports', 'seeds'])),
  /**
   * The address to listen on. Any address other than loopback needs `key`, or `tls` with `mutual`, or `insecure`.
   * @defaultValue 127.0.0.1 with `local()`, otherwise every address
   */
  host: textMatching('an address to listen on, such as 127.0.0.1', (host) => host !== ''),
  /**
   * The port to listen on, for UDP and TCP. If it is taken, `start()` rejects with `address-in-use`. 0 takes any free
   * port.
   * @defaultValue the first free port from 7700 to 7715 with `local()`, otherwise 7700
   */
  port: count({ min: 0, max: 65_535 }),
  /** The address that other nodes use for this node. Needed behind NAT and in containers with mapped ports. @defaultValue `host` and `port` */
  advertise: converted(
    address({
      flag: '--advertise <HOST:PORT>',
      variable: 'SCALEBUS_ADVERTISE',
      about: 'address that other nodes use for this node',
    }),
    (given) => {
      const found = findAddress(given);
      return found === undefined ? given : addressToText(found);
    },
  ),
  /**
   * Nodes to join: `host:port`, `[ipv6]:port`, `dns:name:port`, `srv:name`, `env:NAME` or `file:path`. One reachable
   * seed is enough, but list two or three. The node keeps contacting them at a low rate, which also reunites the
   * cluster after a network partition.
   * @defaultValue this project's nodes on ports 7700 to 7715 of this machine with `local()`, otherwise none
   */
  seeds: list(seed, {
    expected: "an array of strings, such as ['10.0.0.1:7700'], or ['env:NAME'] for a list in the environment",
    flag: '--seed <HOST:PORT>',
    variable: 'SCALEBUS_SEEDS',
    about: 'address of a node to join',
  }),
  /**
   * All nodes of the cluster as `{ name, address }`, instead of gossip and `seeds`. For clusters that never change and
   * networks without UDP. Every node needs the same list, so a change means a restart of every node. At most 1000.
   * @defaultValue gossip finds the nodes
   */
  nodes: converted(
    list(staticNode, { max: 1000, expected: 'a list of { name, address } with at most 1000 nodes' }),
    (nodes) => {
      const duplicate = nodes.find(({ name }, index) => nodes.findIndex((other) => other.name === name) < index);
      if (duplicate === undefined) return nodes;
      throw new Error(`list each name once, not ${duplicate.name} twice`);
    },
  ),
  /**
   * Makes `start()` reject with `join-failed` when no seed responds in time. Without it the node starts alone and keeps
   * trying.
   */
  joinRequired: boolean({ defaultValue: false }),
  /**
   * Time that `start()` waits for a seed. A lower value starts the first node of a cluster sooner, and a higher one
   * waits for slow seeds.
   * @defaultValue 300ms with `local()`, 3s with `lan()`, 10s with `wan()`
   */
  joinTimeoutMs: duration({ max: '10m' }),
  /**
   * The name of the cluster, 1 to 64 bytes. Nodes with different labels ignore each other. With any label but the
   * default, the nodes of different projects on one machine join. It is not a secret.
   */
  label: having(
    textMatching('1 to 64 bytes of text', (label) => label !== '' && utf8Length(label) <= 64),
    {
      defaultValue: 'scalebus',
      flag: '--label <LABEL>',
      variable: 'SCALEBUS_LABEL',
      about: 'name of the cluster; nodes with other labels are ignored',
    },
  ),
  /**
   * The secret of the cluster: 32 bytes, or a string of at least 16 characters. All nodes need the same one. It
   * encrypts gossip and links and proves that a node belongs to the cluster, and it is never sent.
   * @defaultValue none: the node listens on loopback only
   */
  key: having(keyField, {
    flag: '--key <KEY>',
    variable: 'SCALEBUS_KEY',
    about: 'secret of the cluster; needed beyond loopback; SCALEBUS_KEY is safer',
  }),
  /** Up to two additional keys that other nodes may use during a key rotation. */
  acceptedKeys: list(keyField, { max: 2, expected: 'a list of at most 2 keys' }),
  /** Has no effect: the dialing side always proves its key first. */
  refuseOldHandshake: boolean({
    flag: '--refuse-old-handshake',
    variable: 'SCALEBUS_REFUSE_OLD_HANDSHAKE',
    about: 'has no effect: the dialing side always proves its key first',
  }),
  /**
   * Allows a node without a key to listen beyond loopback. Everybody who reaches the port can then join. For closed
   * networks only.
   */
  insecure: boolean({
    defaultValue: false,
    flag: '--insecure',
    variable: 'SCALEBUS_INSECURE',
    about: 'listen beyond loopback without a key, and accept every device',
  }),
  /** Certificates for TLS 1.3 on the links: PEM strings, or paths of files that are reloaded when they change. @defaultValue none: `key` encrypts the links */
  tls: linkTlsFields,
  /**
   * Authenticates RSocket clients that are not scalebus nodes. It receives the `metadata`, `data`, `dataMime`,
   * `metadataMime`, `remote` and `certificate` of their SETUP, and returns `{ account }`, or `undefined` to refuse. A
   * client for which it returns only a name may call the services of your program, but no built-in one.
   * @defaultValue all of them are refused
   */
  authenticate: callback<RsocketAuthenticator | RsocketAccountAuthenticator>(),
  /**
   * Whether this node forwards the calls of RSocket clients to services on other nodes.
   * @defaultValue with `rsocketAccounts`, for all clients; with `authenticate`, only for accounts whose `call` has `*`
   */
  rsocketForwarding: boolean(),
  /**
   * The RSocket implementation of the links. `rsocket-js` uses `rsocket-core` 0.0.27, which you install. It is slower
   * and refuses values above 16 MiB.
   */
  engine: choice(['scalebus', 'rsocket-js'], { defaultValue: 'scalebus', expected: "'scalebus' or 'rsocket-js'" }),
  /**
   * Short strings that describe the node, such as `{ zone: 'a' }`. Other nodes see them and can select by them. At most
   * 32.
   */
  tags: tagsField,
});

/** The options for how a node behaves within its process. */
export const processFields = fields({
  /** Up to 64 KiB of application data, which every other member fetches once. */
  metadata: converted(bytes(), (metadata) => {
    if (metadata.length <= memberMetadataBytesMax) return metadata;
    throw new Error(`give at most ${memberMetadataBytesMax} bytes, not ${metadata.length}`);
  }),
  /**
   * The node logs a warning when it has more peers than this. It keeps a link to each peer, and each link costs memory
   * and CPU time.
   */
  linksMax: count({ defaultValue: 200, max: 10_000 }),
  /**
   * How long the process stays awake after sending over a link, in `us` or `ms`, up to `10ms`. With few concurrent
   * calls, `500us` can raise the call rate. The process then uses up to one core, so do not set it if all cores are
   * busy.
   * @defaultValue `0us`
   */
  awakeMax: textMatching('a time from 0us to 10ms, such as 500us', (given) => toMicroseconds(given) <= awakeUsMax),
  /**
   * Time that `stop()` gives running calls and handlers to finish. If it is not set, a running call may also use the
   * rest of its timeout, up to a minute. Your process manager must wait longer before it kills, because modules stop
   * and data is handed over afterwards.
   * @defaultValue `5s`
   */
  drainMs: duration({ min: 0, max: '10m' }),
  /** Has no effect: `onStop` hooks always run after the handlers have finished. */
  stopOrder: choice(['handlers-first'], { isOld: true }),
  /**
   * While the measured heap usage is above 85 % of the heap limit and growing, the node refuses new work
   * of the logins that use the most memory, and then closes their connections. Set it to `false` if your own code
   * uses that much of the heap. Quotas, and the limits that are based on estimated memory use, still apply.
   */
  closeNearHeapLimit: boolean({ defaultValue: true }),
  /** Sends the stack of a handler's error to its caller, and shows unexpected errors to clients and edges. Only for development: it reveals your code and data. */
  exposeStacks: boolean({ defaultValue: false }),
  /**
   * For tests: treats the values of local calls, events and requests as if they were sent to another node. Class
   * instances are converted, and values that cannot be sent are refused.
   */
  checkValues: boolean({ defaultValue: false }),
  /** Propagates `meta`, deadline, cancellation and trace from each handler to what it sends; see `node.context`. */
  context: boolean({ defaultValue: false }),
  /**
   * Functions that run around each handler of the program, of every kind; the first is the outermost. Setting this
   * enables `context`.
   */
  middleware: list(callback<Middleware>(), { defaultValue: [], expected: 'a list of functions' }),
  /** How calls behave: deadlines, selection, retries, interceptors, limits. */
  rpc: rpcFields,
  /** How the event bus behaves: hooks, checks of values, limits for each peer. */
  bus: busFields,
  /**
   * `false` disables code generation at run time, which slows down encoding. The node detects automatically if the
   * process forbids code generation from strings.
   */
  codeGeneration: boolean({ defaultValue: true }),
  /**
   * Compiles an encoder for each common event shape. `false` is slower, but saves memory and can help with debugging.
   */
  compiledShapes: boolean({ defaultValue: true }),
  /**
   * Receives the node's log output: `new JsonLogger()`, a pino, winston or NestJS logger, or any object with `error`,
   * `warn`, `info` and `debug`. `false` discards it.
   * @defaultValue prints problems that need attention to standard error, limited to a few lines of each kind per minute
   */
  logger: loggerField,
  /**
   * The lowest level that the node prints on standard error. `scalebus log level` changes it while the node runs. A
   * custom logger has its own level.
   * @defaultValue `warn`
   */
  logLevel: choice(logLevels, {
    flag: '--log-level <LEVEL>',
    variable: 'SCALEBUS_LOG_LEVEL',
    about: 'error, warn, info or debug; default warn',
  }),
  /** The format of the node's log lines. A custom logger has its own format. @defaultValue `text` */
  logFormat: choice(['text', 'json'], {
    flag: '--log-format <FORMAT>',
    variable: 'SCALEBUS_LOG_FORMAT',
    about: 'text or json; default text',
  }),
  /** Where spans and log lines go. */
  telemetry: telemetryFields,
  /** Receives all metrics. `ProcessMetrics` keeps them in memory. @defaultValue the node keeps them, see `node.metricsText()` */
  metrics: withMethods<Metrics>('metrics: counter, gauge and histogram', ['counter', 'gauge', 'histogram']),
});

/** The options that every node has, including a node of `scalebus/core`. */
export const coreFields = fields({
  ...memberFields.shape,
  ...dataKeyFields.shape,
  ...accessFields.shape,
  ...processFields.shape,
});

/** Parses a duration such as `500us` or `0.5ms` to microseconds. Returns `NaN` for any other string. */
export function toMicroseconds(time: string): number {
  const [, amount, unit] = /^(\d+(?:\.\d+)?) ?(us|ms)$/.exec(time === '0' ? '0us' : time) ?? [];
  return Math.round(Number(amount) * (unit === 'ms' ? 1000 : 1));
}

/** A string field that must satisfy a predicate. `expected` describes the valid values in the error message. */
function textMatching(expected: string, isValid: (value: string) => boolean): Field<string, string, 'optional'> {
  return converted(text({ min: 0 }), (given) => {
    if (isValid(given)) return given;
    throw new Error(`give ${expected}, not ${describeGiven(given)}`);
  });
}

/**
 * Accepts only PEM content or a plausible path. A key without its first line would otherwise be taken for a path, and
 * the error about the missing file would reveal it.
 */
function checkPem(pemOrPath: string): string {
  if (/-----BEGIN|^\/.*$|^.*\..*$/.test(pemOrPath)) return pemOrPath;
  throw new Error(`give a PEM text, or a path such as ./node.pem, not ${pemOrPath.length} characters`);
}

/** Says whether a value has all these fields. */
export function hasAll(value: unknown, parts: readonly string[]): boolean {
  return parts.every((part) => readField(value, part) !== undefined);
}
