import { checkInteger, checkWord, withoutUndefined } from '../../core/option-checks.js';
import type { SessionLimits } from './machine/session.js';
import { groupStrategies } from '../../cluster/bus/api.js';

/** Limits of a broker. Limits of a session count for each client. */
export interface BrokerLimits {
  /** Sessions that this node owns, with those whose client is away. Further clients are refused. @defaultValue 100000 */
  readonly sessionsMax?: number;
  /** Longest time that a session is kept without its client, in milliseconds. @defaultValue 604800000: seven days */
  readonly sessionExpiryMaxMs?: number;
  /** Subscriptions of a session. @defaultValue 1000 */
  readonly subscriptionsMax?: number;
  /** Messages that wait for an acknowledgement, in each direction. MQTT calls it Receive Maximum. @defaultValue 64 */
  readonly inFlightMax?: number;
  /** Messages that can wait for a client. @defaultValue 1000 */
  readonly queueMax?: number;
  /** Bytes of payloads that can wait for a client. @defaultValue 4194304 */
  readonly queueBytesMax?: number;
  /** Which message is dropped when a queue is full. @defaultValue 'drop-oldest' */
  readonly whenFull?: 'drop-oldest' | 'drop-newest';
  /** Retained messages that this node owns. @defaultValue 1000000 */
  readonly retainedMax?: number;
  /** Bytes of these messages, with their topics. @defaultValue 268435456 */
  readonly retainedBytesMax?: number;
  /** Topic aliases that a client may use, and that the broker uses towards a client. @defaultValue 32 */
  readonly topicAliasMax?: number;
  /** Longest keep-alive period of MQTT 5 clients, in milliseconds. @defaultValue 65535000: what MQTT allows */
  readonly keepAliveMaxMs?: number;
  /** Longest silence of a client without keep-alive, in milliseconds. @defaultValue 3600000 */
  readonly idleMs?: number;
  /** Packets that a client may send in a second, without acknowledgements. A faster client is read more slowly. @defaultValue 0: no limit */
  readonly packetsPerSecondMax?: number;
  /** The same for bytes. @defaultValue 0: no limit */
  readonly bytesPerSecondMax?: number;
  /** Connections of one client id from one host in a minute. Further ones wait up to 3 s; 0 turns this off. @defaultValue 30 */
  readonly connectsPerMinuteMax?: number;
  /** Time between two updates of the topics below `$SYS`, in milliseconds; 0 publishes none. @defaultValue 10000 */
  readonly sysPeriodMs?: number;
  /** Longest time that a message waits in the queue of a persistent session, in milliseconds. @defaultValue 604800000: seven days */
  readonly queueAgeMaxMs?: number;
  /** Nodes that keep each session and each retained message. The same on every node. @defaultValue 2 */
  readonly sessionCopies?: 1 | 2;
  /** Parts into which sessions and retained messages are divided: a power of two, the same on every node and for ever. @defaultValue 256 */
  readonly slots?: number;
  /** Which member of a shared subscription gets a message. The key of `by-key` is the topic. @defaultValue 'round-robin' */
  readonly sharedStrategy?: 'round-robin' | 'random' | 'local-first' | 'oldest' | 'by-key' | 'least-pending';
  /** What the acknowledgement of a message waits for. `handled`: also for programs, streams and bridges that take it. @defaultValue 'delivered' */
  readonly confirm?: 'delivered' | 'handled';
  /** Time over which a node that stops disconnects its clients, in milliseconds; up to 10000. @defaultValue 2000 */
  readonly moveClientsMs?: number;
}

/** `BrokerLimits` with all defaults. */
export interface ResolvedBrokerLimits extends Required<BrokerLimits>, SessionLimits {}

/** Applies defaults and checks all values. Throws `invalid-options`. */
export function resolveBrokerLimits(given: BrokerLimits): ResolvedBrokerLimits {
  const resolved = { ...defaults, ...withoutUndefined(given) };
  for (const [name, value] of Object.entries(resolved)) {
    const least = mayBeZero.has(name) ? 0 : 1;
    if (typeof value === 'number') {
      checkInteger(`option ${name}`, value, least, mostOf[name] ?? Number.MAX_SAFE_INTEGER);
    }
  }
  checkWord('option whenFull', resolved.whenFull, new Set(['drop-oldest', 'drop-newest']));
  checkWord('option sharedStrategy', resolved.sharedStrategy, new Set(['round-robin', ...groupStrategies]));
  checkWord('option confirm', resolved.confirm, new Set(['delivered', 'handled']));
  return resolved;
}

const defaults: Required<BrokerLimits> = {
  sessionsMax: 100_000,
  sessionExpiryMaxMs: 604_800_000,
  subscriptionsMax: 1000,
  inFlightMax: 64,
  queueMax: 1000,
  queueBytesMax: 4_194_304,
  whenFull: 'drop-oldest',
  retainedMax: 1_000_000,
  retainedBytesMax: 268_435_456,
  topicAliasMax: 32,
  keepAliveMaxMs: 65_535_000,
  idleMs: 3_600_000,
  packetsPerSecondMax: 0,
  bytesPerSecondMax: 0,
  connectsPerMinuteMax: 30,
  sysPeriodMs: 10_000,
  queueAgeMaxMs: 604_800_000,
  sessionCopies: 2,
  slots: 256,
  sharedStrategy: 'round-robin',
  confirm: 'delivered',
  moveClientsMs: 2000,
};

/** Limits of the protocol itself. Some packet identifiers stay free. */
const mostOf: Readonly<Record<string, number>> = {
  inFlightMax: 32_767,
  topicAliasMax: 65_535,
  sessionCopies: 2,
  slots: 16_384,
  moveClientsMs: 10_000,
};

const mayBeZero: ReadonlySet<string> = new Set([
  'sysPeriodMs',
  'topicAliasMax',
  'sessionExpiryMaxMs',
  'packetsPerSecondMax',
  'bytesPerSecondMax',
  'connectsPerMinuteMax',
]);
