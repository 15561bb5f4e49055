/**
 * Turns the definition of a bridge, from a YAML document or from a program, into a `BridgeFile`. It parses the servers,
 * the forwards (what to send) and the subscriptions (what to receive). The remaining fields go to the connector, the
 * code that speaks to that kind of server.
 */
import { optionError, withoutUndefined } from '../../../base/option-checks.ts';
import type { FailoverRules } from '../machine/failover.ts';
import type { SendRules } from '../machine/send-window.ts';
import type { BridgeConnector, BridgeEnd } from '../api/bridge.ts';
import type { StreamDefinition } from '../../../state/streams/api.ts';
import type { ConnectorState } from '../connector-state.ts';
import { deliveryFields } from '../options.ts';
import { SettingsGroup, type FieldTools } from './settings-group.ts';
import { type Forward, readForward, readSubscription, type Route } from './read-routes.ts';
import { readServers, type ServerEntry } from './read-servers.ts';
import type { SecretRedactor } from './secret-redactor.ts';
import type { ReadOptions } from '../../../config/field.ts';
import { DocumentCursor } from '../../../config/document-cursor.ts';

/** Describes how to select and load a connector. */
export interface ConnectorEntry {
  /** URL schemes without TLS that select this connector. Those with TLS are in `tlsSchemes`. */
  readonly schemes: readonly string[];
  readonly tlsSchemes: readonly string[];
  /** Loads the connector with `import()`, so that a program pays only for the connectors that it uses. */
  load(): Promise<BridgeEnd>;
}

interface BridgeRules {
  /** When a sender is acknowledged: once the bridge has the message in memory, in its queue, or at the server. */
  readonly ack: 'received' | 'stored' | 'delivered';
  /**
   * Which of the nodes that run the bridge takes an event from the bus: preferably the publisher's, or always the
   * oldest.
   */
  readonly intake: 'local-first' | 'oldest';
  /** Number of parallel queues, each with its own connection. */
  readonly parts: number;
  /** Maximum number of bridges that a message may pass. */
  readonly hopsMax: number;
  readonly connectTimeoutMs: number;
  readonly sendTimeoutMs: number;
  readonly ackTimeoutMs: number;
  readonly failover: FailoverRules;
  readonly sending: SendRules;
  readonly queue: StreamDefinition;
}

/** A parsed and validated bridge file. */
export interface BridgeFile extends BridgeRules {
  readonly name: string;
  readonly type: string;
  readonly servers: readonly ServerEntry[];
  /**
   * Identifies the remote broker for loop detection: MQTT bridges with the same first server have the same value.
   * Undefined for other connectors, where one topic can have several meanings, for example through tags.
   */
  readonly serverId: string | undefined;
  readonly tlsSchemes: readonly string[];
  readonly forwards: readonly Forward[];
  readonly subscriptions: readonly Route[];
  readonly connector: BridgeConnector;
  readonly secrets: SecretRedactor;
  /** Connector state that is stored with the queue. Only set for a bridge that a feature runs internally. */
  readonly connectorState?: ConnectorState;
}

/** The unparsed definition of a bridge. */
export interface BridgeSource extends Pick<ReadOptions, 'keepsPlaceholders'> {
  readonly warn?: ((message: string) => void) | undefined;
  readonly name: string;
  readonly fields: unknown;
  /**
   * The same fields as raw source strings. Only set for a YAML document: in fields that a program passes, `${NAME}` is
   * literal.
   */
  readonly texts?: unknown;
}

/**
 * Parses and validates a bridge, without opening a connection. Rejects with an `invalid-options` error that names the
 * field.
 */
export async function readBridge(
  { name, fields, texts, keepsPlaceholders, warn }: BridgeSource,
  connectors: ReadonlyMap<string, ConnectorEntry>,
  tools: FieldTools,
): Promise<BridgeFile> {
  if (!/^\w[\w-]{0,63}$/.test(name)) throw optionError('name', 'give 1 to 64 letters, digits, "_" or "-"', name);
  const { secrets } = tools;
  const options: ReadOptions =
    texts === undefined
      ? { from: 'text' }
      : { from: 'file', keepsPlaceholders, variablePrefix: 'BRIDGE_', ...withoutUndefined({ warn }) };
  const top = new SettingsGroup(new DocumentCursor(fields, [], texts), { ...tools, options });
  const servers = readServers(top, secrets);
  const [type, entry] = chooseConnector(top, servers, connectors);
  const items = { forwards: top.groups('forwards', 'from'), subscriptions: top.groups('subscription', 'remoteTopic') };
  const forwards = items.forwards.map((item) => readForward(item, type));
  const subscriptions = items.subscriptions.map((item) => readSubscription(item, type));
  const rules = readRules(top);
  const connectorType = await entry.load();
  const connector = await connectorType.configure({
    name,
    type,
    settings: top,
    urls: servers.map(({ url }) => url),
    ...items,
  });
  top.checkAllRead();
  if (forwards.length + subscriptions.length === 0) {
    throw top.fault('forwards', 'give at least one forward or subscription');
  }
  const serverId = type === 'mqtt' ? servers[0].serverId : undefined;
  const { tlsSchemes } = entry;
  return { ...rules, name, type, servers, serverId, tlsSchemes, forwards, subscriptions, connector, secrets };
}

function chooseConnector(
  top: SettingsGroup,
  servers: readonly ServerEntry[],
  connectors: ReadonlyMap<string, ConnectorEntry>,
): readonly [string, ConnectorEntry] {
  const type = top.word('type', [...connectors.keys()]);
  const candidates = [...connectors].filter(([name]) => type === undefined || name === type);
  const found = candidates.find(([, entry]) => servers.every(({ scheme }) => schemesOf(entry).includes(scheme)));
  if (found !== undefined) return found;
  const supportedSchemes = candidates.map(([name, entry]) => `${name} (${schemesOf(entry).join(', ')})`);
  throw top.fault('server', `all addresses must have a scheme of one type: ${supportedSchemes.join('; ')}`);
}

function schemesOf({ schemes, tlsSchemes }: ConnectorEntry): readonly string[] {
  return [...schemes, ...tlsSchemes];
}

function readRules(top: SettingsGroup): BridgeRules {
  const {
    backoffMs,
    backoffMaxMs,
    probe,
    batch,
    rate = Infinity,
    retry,
    queue,
    whenSplit,
    ...rules
  } = top.parseGroup(deliveryFields);
  const { bytes, messages: events, age: ageMs, whenFull, copies } = queue;
  // A `strict` queue sends from only one side of a network partition, and acknowledges only what two replicas have. A
  // file with neither field leaves both to the cluster, whose replicated streams are strict too.
  const hasReplicas = copies !== undefined && copies > 1;
  const strict = whenSplit === undefined ? hasReplicas || undefined : whenSplit === 'one';
  if (strict === true && copies === 1) throw (top.group('queue') ?? top).fault('copies', 'give 2 with whenSplit: one');
  return {
    ...rules,
    failover: { backoffMs, backoffMaxMs, probeMs: probe.every, probes: probe.successes, returnMs: probe.over },
    sending: { batchMessages: batch.messages, batchBytes: batch.bytes, batchWaitMs: batch.wait, rate, ...retry },
    queue: { retention: withoutUndefined({ bytes, events, ageMs }), whenFull, ...withoutUndefined({ strict, copies }) },
  };
}
