/**
 * The API with which another feature of scalebus writes to an external system, through an internal bridge. For example,
 * the device history uses it to write to databases. The feature supplies the *connector*, which speaks the protocol,
 * and the bridge provides the queue on disk, retries and failover. Every message has a key, and messages with the same
 * key keep their order.
 */
import type { FeatureHost } from '../../../host/feature.ts';
import { must } from '../../../base/assert.ts';
import type { Clock } from '../../../base/clock.ts';
import type { BusEvent } from '../../../cluster/bus/api.ts';
import type { BridgeInfo } from '../api.ts';
import type { ConnectorState } from '../connector-state.ts';
import { type BridgeFile, type BridgeSource, type ConnectorEntry, readBridge } from '../file/read-bridge.ts';
import { createFileTools } from '../file-tools.ts';
import { loadBridges } from '../load-bridges.ts';
import type { SentState } from '../part-runner.ts';
import type { BridgeServer } from './bridge.ts';

export type { ConnectorState, ConnectorStateOwner } from '../connector-state.ts';
export { firstHost, requireOneHost } from '../connectors/clients.ts';
export { clickHouseToken } from '../connectors/http/clickhouse-token.ts';
export { toError, toRefusal } from '../connectors/http/http-refusals.ts';
export { groupBy, type EncodedMessage, BatchOutcome, type Refusal } from '../connectors/outcome.ts';
export { timescaleSql, toHypertableSql } from '../connectors/sql/postgresql-tables.ts';
export { serverToLogin } from '../connectors/sql/server-login.ts';

/**
 * The definition of a feature's bridge, which has a single queue. Its fields come from a document that a user has
 * applied to the cluster. Like any such bridge, it may therefore read only the environment variables and secret files
 * that are set aside for bridges.
 */
export interface FeatureBridgePlan extends Omit<BridgeSource, 'name'> {
  /** The name of the bridge. It contains a dot, so it cannot collide with a user's bridge. */
  readonly name: string;
  /** The available connectors, by type. */
  readonly connectors: Readonly<Record<string, ConnectorEntry>>;
  /** Computes the key of a message when it is sent. It replaces the field `key`. */
  readonly keyOf: (event: BusEvent) => string;
  /**
   * Follow-up work that the connector still has to do for messages that it has already confirmed. It is stored with the
   * position of the queue.
   */
  readonly connectorState?: ConnectorState;
}

/** A feature's bridge that runs on this node. */
export interface FeatureBridge {
  /** Resolves when the queue has the message. */
  send(topic: string, value: unknown): Promise<void>;
  /**
   * Waits until the messages accepted so far are delivered or dropped. It does not wait for keys that the connector has
   * put on hold with the failure kind `wait`. After a timeout, the result has the time before which all other messages
   * are delivered or dropped.
   */
  awaitSent(waitMs: number): Promise<SentState>;
  info(): Promise<BridgeInfo>;
  /** The first server, with its current secrets. */
  openServer(): Promise<BridgeServer>;
  /** Returns a short message for an error, with secrets redacted. */
  describe(error: unknown): string;
  findWriteError(): string | undefined;
  /**
   * Stops the bridge, and retains its queue. A device report is only acknowledged once the bridge has stored it. That
   * stays so after the stop, because the bridge is expected to start again, unless `isDeleted` is set.
   */
  stop(isDeleted: boolean): Promise<void>;
}

/** Validates a plan without opening anything. Rejects with `invalid-options`, which names the field. */
export async function checkFeatureBridge(plan: FeatureBridgePlan, clock: Clock): Promise<void> {
  await planToFile(plan, clock);
}

/** Starts a feature's bridge on this node. */
export async function runFeatureBridge(host: FeatureHost, plan: FeatureBridgePlan): Promise<FeatureBridge> {
  const { name } = plan;
  const file = await planToFile(plan, host.parts.clock);
  const bridges = await loadBridges(host);
  await bridges.run(file);
  return {
    send: (topic, value) => bridges.send(name, { topic, value, options: {} }),
    awaitSent: (waitMs) => bridges.peers.awaitSent(name, waitMs),
    info: () => bridges.peers.info(name),
    openServer: () => {
      const server = must(file.servers[0], 'the server of a bridge');
      return server.open(file.tlsSchemes.includes(server.scheme));
    },
    describe: (error) => file.secrets.describe(error),
    findWriteError: () => bridges.findWriteError(name),
    stop: (isDeleted) => (isDeleted ? bridges.remove(name, 'deleted') : bridges.stop(name)),
  };
}

async function planToFile(
  { name, connectors, keyOf, connectorState: endState, ...source }: FeatureBridgePlan,
  clock: Clock,
): Promise<BridgeFile> {
  // `{}`: there are no user-defined functions. `true`: only the secrets that are set aside for bridges can be read.
  const tools = createFileTools(clock, {}, true);
  const file = await readBridge({ ...source, name: 'feature' }, new Map(Object.entries(connectors)), tools);
  // `isFixedByTopic` would declare that the key depends only on the topic, but `keyOf` may also read the value.
  const forwards = file.forwards.map((forward) => ({ ...forward, key: keyOf, isFixedByTopic: false }));
  // With `isWaitingNormal`, the bridge does not report a waiting key as an error unless it blocks other keys. The
  // feature knows why its connector makes a key wait, and reports that itself.
  return {
    ...file,
    name,
    forwards,
    ...(endState && { connectorState: endState }),
    sending: { ...file.sending, isWaitingNormal: true },
  };
}
