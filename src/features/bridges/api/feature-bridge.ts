/** What a feature needs to write to an outside system through a bridge with an end of its own. */
import type { FeatureHost } from '../../../host/feature.js';
import { must } from '../../../base/assert.js';
import type { Clock } from '../../../base/clock.js';
import type { BusEvent } from '../../../cluster/bus/api.js';
import type { BridgeInfo } from '../api.js';
import type { EndState } from '../end-state.js';
import { type BridgeFile, type BridgeSource, type EndEntry, readBridge } from '../file/read-bridge.js';
import { createFileTools } from '../file-tools.js';
import { loadBridges } from '../load-bridges.js';
import type { SentState } from '../part-runner.js';
import type { BridgeServer } from './bridge.js';

export type { EndState, EndStateOwner } from '../end-state.js';
export { firstHost, requireOneHost } from '../ends/clients.js';
export { clickHouseToken } from '../ends/http/clickhouse-token.js';
export { toError, toRefusal } from '../ends/http/http-refusals.js';
export { groupBy, type Item, Outcome, type Refusal } from '../ends/outcome.js';
export { timescaleSql, toHypertableSql } from '../ends/sql/postgresql-tables.js';
export { serverToLogin } from '../ends/sql/server-login.js';

/** A bridge of a feature, with one part. Its fields come from a resource, so it reads only the secrets that such a bridge may read. */
export interface FeatureBridgePlan extends Omit<BridgeSource, 'name'> {
  /** It has a dot, so no bridge of a user has it. */
  readonly name: string;
  /** By their types. */
  readonly ends: Readonly<Record<string, EndEntry>>;
  /** Gives the key of a message when it is sent, in place of the field `key`. */
  readonly keyOf: (event: BusEvent) => string;
  readonly endState?: EndState;
}

/** Such a bridge on this node. */
export interface FeatureBridge {
  /** Resolves when the queue has the message. */
  send(topic: string, value: unknown): Promise<void>;
  /** See `BridgePeers.awaitSent`. */
  awaitSent(waitMs: number): Promise<SentState>;
  info(): Promise<BridgeInfo>;
  /** The first server, with its current secrets. */
  openServer(): Promise<BridgeServer>;
  /** A short text for an error, without secrets. */
  describe(error: unknown): string;
  findTrouble(): string | undefined;
  /** See `BridgePeers.hasEarlierRelease`. */
  hasEarlierRelease(): boolean;
  /** The queue stays. Reports go on waiting for the bridge, unless it `isDeleted`. */
  stop(isDeleted: boolean): Promise<void>;
}

/** Rejects with `invalid-options`, which names the field. It opens nothing. */
export async function checkFeatureBridge(plan: FeatureBridgePlan, clock: Clock): Promise<void> {
  await read(plan, clock);
}

/** Starts the bridge. */
export async function runFeatureBridge(host: FeatureHost, plan: FeatureBridgePlan): Promise<FeatureBridge> {
  const { name } = plan;
  const file = await read(plan, host.parts.clock);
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
    findTrouble: () => bridges.findTrouble(name),
    hasEarlierRelease: () => bridges.peers.hasEarlierRelease,
    stop: (isDeleted) => (isDeleted ? bridges.end(name, 'deleted') : bridges.stop(name)),
  };
}

async function read({ name, ends, keyOf, endState, ...source }: FeatureBridgePlan, clock: Clock): Promise<BridgeFile> {
  const tools = createFileTools(clock, {}, true);
  const file = await readBridge({ ...source, name: 'feature' }, new Map(Object.entries(ends)), tools);
  const forwards = file.forwards.map((forward) => ({ ...forward, key: keyOf, isFixedByTopic: false }));
  // The feature knows why its connector lets a key wait, and reports that itself.
  return {
    ...file,
    name,
    forwards,
    ...(endState && { endState }),
    sending: { ...file.sending, isWaitingNormal: true },
  };
}
