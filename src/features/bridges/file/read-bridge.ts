import { optionError, withoutUndefined } from '../../../core/option-checks.js';
import type { FailoverRules } from '../machine/failover.js';
import type { SendRules } from '../machine/send-window.js';
import type { BridgeConnector, BridgeEnd } from '../api/bridge.js';
import type { StreamDefinition } from '../../../state/streams/api.js';
import { Fields, type FieldTools } from './fields.js';
import { type Forward, readForward, readSubscription, type Route } from './read-routes.js';
import { readServers, type ServerEntry } from './read-servers.js';
import type { SecretKeeper } from './secret-keeper.js';

/** How an end is found and loaded. */
export interface EndEntry {
  /** Schemes of addresses that select this end, without TLS and with it. */
  readonly schemes: readonly string[];
  readonly tlsSchemes: readonly string[];
  /** Uses `import()`, so that a program pays only for the ends that it uses. */
  load(): Promise<BridgeEnd>;
}

interface BridgeRules {
  readonly ack: 'received' | 'stored' | 'delivered';
  /** Which node takes an event from the bus. */
  readonly intake: 'local-first' | 'oldest';
  readonly parts: number;
  readonly hopsMax: number;
  readonly connectTimeoutMs: number;
  readonly sendTimeoutMs: number;
  readonly ackTimeoutMs: number;
  readonly failover: FailoverRules;
  readonly sending: SendRules;
  readonly queue: StreamDefinition;
}

/** A bridge file that has been checked. */
export interface BridgeFile extends BridgeRules {
  readonly name: string;
  readonly type: string;
  readonly servers: readonly ServerEntry[];
  readonly tlsSchemes: readonly string[];
  readonly forwards: readonly Forward[];
  readonly subscriptions: readonly Route[];
  readonly connector: BridgeConnector;
  readonly secrets: SecretKeeper;
}

/** The fields of a bridge, as YAML reads them and as they were typed. */
export interface BridgeSource {
  readonly name: string;
  readonly fields: unknown;
  readonly texts?: unknown;
}

/** Rejects with `invalid-options`, which names the field. It opens nothing. */
export async function readBridge(
  { name, fields, texts }: BridgeSource,
  ends: ReadonlyMap<string, EndEntry>,
  tools: FieldTools,
): Promise<BridgeFile> {
  if (!/^\w[\w-]{0,63}$/.test(name)) throw optionError('name', 'give 1 to 64 letters, digits, "_" or "-"', name);
  const { secrets } = tools;
  const top = new Fields('', fields, texts, tools);
  const servers = readServers(top, secrets);
  const [type, entry] = chooseEnd(top, servers, ends);
  const items = { forwards: top.groups('forwards', 'from'), subscriptions: top.groups('subscription', 'remote_topic') };
  const forwards = items.forwards.map((item) => readForward(item, type));
  const subscriptions = items.subscriptions.map((item) => readSubscription(item, type));
  const rules = readRules(top);
  const end = await entry.load();
  const connector = await end.configure({ name, type, settings: top, urls: servers.map(({ url }) => url), ...items });
  top.checkAllRead();
  if (forwards.length + subscriptions.length === 0) {
    throw top.fault('forwards', 'give at least one forward or subscription');
  }
  return { ...rules, name, type, servers, tlsSchemes: entry.tlsSchemes, forwards, subscriptions, connector, secrets };
}

function chooseEnd(
  top: Fields,
  servers: readonly ServerEntry[],
  ends: ReadonlyMap<string, EndEntry>,
): readonly [string, EndEntry] {
  const type = top.word('type', [...ends.keys()]);
  const candidates = [...ends].filter(([name]) => type === undefined || name === type);
  const found = candidates.find(([, entry]) => servers.every(({ scheme }) => schemesOf(entry).includes(scheme)));
  if (found !== undefined) return found;
  const known = candidates.map(([name, entry]) => `${name} (${schemesOf(entry).join(', ')})`);
  throw top.fault('server', `all addresses must have a scheme of one type: ${known.join('; ')}`);
}

function schemesOf({ schemes, tlsSchemes }: EndEntry): readonly string[] {
  return [...schemes, ...tlsSchemes];
}

function readRules(top: Fields): BridgeRules {
  const probe = top.section('probe');
  return {
    ack: top.word('ack', ['received', 'stored', 'delivered']) ?? 'stored',
    intake: top.word('intake', ['local-first', 'oldest']) ?? 'local-first',
    parts: top.integer('parts', 1, 64) ?? 1,
    hopsMax: top.integer('hops_max', 1, 64) ?? 8,
    connectTimeoutMs: readTime(top, 'connect_timeout', 5000),
    sendTimeoutMs: readTime(top, 'send_timeout', 30_000),
    ackTimeoutMs: readTime(top, 'ack_timeout', 30_000),
    failover: {
      backoffMs: readTime(top, 'backoff', 500),
      backoffMaxMs: readTime(top, 'backoff_max', 10_000),
      probeMs: readTime(probe, 'every', 5000),
      probes: probe.integer('successes', 1, 1000) ?? 3,
      returnMs: readTime(probe, 'over', 10_000, 0),
    },
    sending: readSendRules(top),
    queue: readQueue(top),
  };
}

function readSendRules(top: Fields): SendRules {
  const batch = top.section('batch');
  const retry = top.section('retry');
  return {
    batchMessages: batch.integer('messages', 1, 20_000) ?? 1000,
    batchBytes: batch.size('bytes') ?? 512 * 1024,
    batchWaitMs: readTime(batch, 'wait', 0, 0),
    rate: top.integer('rate', 1, 100_000_000) ?? Infinity,
    attempts: retry.integer('attempts', 1, 1_000_000) ?? 10,
    backoffMs: readTime(retry, 'backoff', 500),
    backoffMaxMs: readTime(retry, 'backoff_max', 30_000),
  };
}

function readQueue(top: Fields): StreamDefinition {
  const queue = top.section('queue');
  const strict = top.word('when_split', ['both', 'one']) === 'one';
  const copies = queue.integer('copies', strict ? 2 : 1, 2);
  const retention = withoutUndefined({
    bytes: queue.size('bytes') ?? 1024 ** 3,
    events: queue.integer('messages', 1, Number.MAX_SAFE_INTEGER),
    ageMs: queue.duration('age', 1000),
  });
  const whenFull = queue.word('when_full', ['drop-oldest', 'refuse']) ?? 'drop-oldest';
  return { retention, whenFull, strict, copies: strict || copies === 2 ? 2 : 1 };
}

/** Other bridges count some times in seconds and others in milliseconds, so the unit is required. */
function readTime(fields: Fields, name: string, usualMs: number, leastMs = 1): number {
  const timeMs = fields.duration(name, Number.MAX_SAFE_INTEGER) ?? usualMs;
  if (timeMs >= leastMs && timeMs <= 86_400_000) return timeMs;
  throw fields.fault(name, `give a time with its unit, from ${leastMs}ms to 24h, such as 5s`);
}
