import { findSpelling } from '../../../config/similar-names.ts';
import { must } from '../../../base/assert.ts';
import type { Clock } from '../../../base/clock.ts';
import { ClusterError, errorText, readField, withoutCode } from '../../../base/errors.ts';
import { LimitedLog } from '../../../base/limited-log.ts';
import { hasFields } from '../../../base/value-paths.ts';
import { healthOf, listNames } from '../../../host/node-health.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import { streams } from '../../../state/streams/feature.ts';
import type { BridgeMessage } from '../../bridges/api/bridge.ts';
import {
  checkFeatureBridge,
  type FeatureBridge,
  type FeatureBridgePlan,
  runFeatureBridge,
} from '../../bridges/api/feature-bridge.ts';
import { HistoryStreams } from '../embedded/history-streams.ts';
import { listStoredCounts } from '../embedded/partitions.ts';
import type { HistoryDefinition } from '../history-definition.ts';
import { historyTopics } from '../intake/history-topics.ts';
import { openIntake } from '../intake/open-intake.ts';
import { TimestampAssigner } from '../intake/own-times.ts';
import type { RunningStore, StoreContext } from '../running-store.ts';
import type { Change } from './changes.ts';
import { forwardEdgeReports, stopEdgeUploads } from './collect-edges.ts';
import { createDatabaseConnector, type DatabaseConnectorOptions, type LinkRemovals } from './database-connector.ts';
import { DatabaseStore } from './database-store.ts';
import { HeldChanges } from './held-changes.ts';
import type { DatabaseConfig, OpenDatabase } from './history-database.ts';
import { replacedBridgesOf } from './replaced-bridges.ts';
import type { DatabaseSettings } from './options.ts';
import { type PendingParts, PendingRemovals } from './pending-removals.ts';
import { collectedTopic, createKeyReader, findSentChange, readCollected } from './queue-messages.ts';
import { findStoredRetention } from '../stored-retention.ts';

const http = { schemes: ['http'], tlsSchemes: ['https'] };

/** The supported databases, by `type`. */
export const databaseTypes = {
  postgresql: {
    schemes: ['postgresql', 'postgres'],
    tlsSchemes: [],
    load: async (): Promise<OpenDatabase> => (await import('./postgresql.ts')).loadPostgresql(),
  },
  clickhouse: {
    ...http,
    load: async (): Promise<OpenDatabase> => {
      const { ClickHouse } = await import('./clickhouse.ts');
      return (config) => new ClickHouse(config);
    },
  },
  influxdb: {
    ...http,
    load: async (): Promise<OpenDatabase> => {
      const { InfluxDb } = await import('./influxdb.ts');
      return (config) => new InfluxDb(config);
    },
  },
};

type Hooks = Omit<DatabaseConnectorOptions, 'tables' | 'timeoutMs'>;

/** Validates the `database` field as its bridge would, without connecting. Rejects with `invalid-options`. */
export async function checkDatabase(definition: HistoryDefinition, clock: Clock): Promise<void> {
  await checkFeatureBridge(toBridgePlan(definition), clock).catch((cause: unknown) => {
    throw new ClusterError('invalid-options', `database: ${withoutCode(errorText(cause))}`, { cause });
  });
}

/**
 * Starts a history that has a `database` field. It consists of a bridge, which queues the events of devices and writes
 * them to the database, and a store, which queries the database. Does not wait for the server.
 */
export async function runDatabaseStore(host: FeatureHost, context: StoreContext): Promise<RunningStore> {
  const { name, settings } = context;
  const { clock } = host.parts;
  // Converts device events to the rows to store.
  const intake = openIntake(host, context);
  // Remembers the timestamps that were assigned to reports that came without one.
  const assignedTimes = new TimestampAssigner();
  const toChange = ({ event: { topic, value }, timeMs, id }: BridgeMessage): Change =>
    findSentChange(topic, value) ??
    intake.eventToRows(
      { recordId: id, ...(topic === collectedTopic ? readCollected(value) : { topic, value, timeMs }) },
      assignedTimes,
    );
  const openDatabase = await databaseTypes[settingsOf(context).type].load();
  let expiryError: unknown;
  const onExpiry = (error: unknown): void => void (expiryError = error);
  // The removal state of each open connection to the database. A removal deletes all rows of a device.
  const links = new Set<LinkRemovals>();
  const { onLoss, onOutdated } = createLossReports(host, name);
  const isDeleted = (device: string): boolean => [...links].some(({ removals }) => removals.isDone(device));
  // A slow removal would block the bridge's queue, so it is moved to a list of pending removals. Until it has finished,
  // the later changes of its device are held in a separate stream, where it cannot delete them.
  const pending = new PendingRemovals({ isDeleted, onOutdated });
  const heldChanges = new HeldChanges((await host.use(streams)).streams, name);
  // Undefined at first, because the bridge can start sending before `runFeatureBridge` returns it.
  let startedBridge: FeatureBridge | undefined;
  const describe = (error: unknown): string => startedBridge?.describe(error) ?? 'the database has failed';
  // That is only safe if the list of pending removals cannot be lost. Merging the queue's replicas after a network
  // partition could drop it.
  const mayHold = (): boolean => startedBridge !== undefined && !pending.owner.canMerge;
  const findKeepMs = (): number => findStoredRetention(host, context).keepMs;
  const hooks = { findKeepMs, toChange, onExpiry, links, describe, pending, heldChanges, mayHold, onLoss };
  const bridge = await runFeatureBridge(host, { ...toBridgePlan(context, hooks), connectorState: pending });
  startedBridge = bridge;
  // A bridge in this map keeps running without its history. List this one until the start has succeeded, so that after
  // a failure it keeps queueing reports until the next attempt replaces it.
  replacedBridgesOf(host).set(name, bridge);
  await stopInbox(host, name);
  const stopConsumer = await forwardEdgeReports(host, {
    history: name,
    topics: historyTopics(context),
    send: (event) => bridge.send(collectedTopic, event),
  });
  replacedBridgesOf(host).delete(name);
  const database = openDatabase({ ...toConfig(context), clock, openServer: () => bridge.openServer() });
  return {
    store: new DatabaseStore({ clock, bridge, database, keepMs: settings.keepMs }),
    // Describes the current problem of this history for its status, if it has one.
    trouble: () => {
      const problem = bridge.findWriteError();
      if (problem !== undefined) return `it cannot write, so its messages wait in its queue: ${problem}`;
      const skipAdvice = `scalebus bridge skip ${name}.history discards the oldest removal, and leaves its rows in the database`;
      for (const link of links) {
        const errorMessage = link.removals.findError();
        if (errorMessage !== undefined) {
          return `${errorMessage}. It retries, and records the other devices. ${skipAdvice}`;
        }
        if (link.heldDevices.fault !== undefined) {
          return `${link.heldDevices.fault}. It retries, and records the other devices`;
        }
      }
      return expiryError === undefined ? undefined : `it cannot delete old rows: ${bridge.describe(expiryError)}`;
    },
    stop: async (reason) => {
      await Promise.all([stopConsumer(), database.close()]);
      // The bridge is only stopped here if the history was removed. If it was replaced, the bridge runs until the new
      // version starts, so that no report is missed. At shutdown the node stops all bridges itself.
      if (reason === 'replaced') replacedBridgesOf(host).set(name, bridge);
      if (reason !== 'removed') return;
      await bridge.stop(true);
      await stopEdgeUploads(host, name);
    },
  };
}

/**
 * Creates the callbacks for two kinds of loss: of reports that were set aside (held) during the removal of their
 * device, and of removals that had to be abandoned. Each logs it and raises a warning for `scalebus status`.
 */
function createLossReports(host: FeatureHost, history: string): Pick<Hooks & PendingParts, 'onLoss' | 'onOutdated'> {
  const { logger, clock } = host.parts;
  const log = new LimitedLog(logger, clock);
  const health = healthOf(host);
  return {
    onLoss: (cause, devices) => {
      const message = `The stream history.${history}.held ${cause}. These devices may lack reports: ${listNames(devices)}`;
      log.warn('a history has lost reports that have waited for a removal', { history, reason: message });
      const remedy = 'Let the database finish the removals, or raise database.queue.bytes. Do not remove that stream.';
      health.raise({
        kind: 'lost',
        subject: `later reports of removed devices in history ${history}`,
        message,
        remedy,
      });
    },
    onOutdated: (devices) => {
      // This log line has the only complete list of the devices.
      logger.warn(
        'a history has given up removals, because an earlier release has written rows meanwhile: repeat them',
        { history, devices },
      );
      const message = `Removals are given up, because an earlier release has written rows meanwhile. The old rows of these devices stay: ${listNames(devices)}`;
      const remedy = 'Remove these devices from the history again. That also deletes their later rows.';
      health.raise({ kind: 'lost', subject: `removals from history ${history}`, message, remedy });
    },
  };
}

/**
 * Stops the inbox, the stream in which an embedded history records reports, in case the history was embedded before.
 * Nothing reads the inbox now, so it would fill the disk.
 */
async function stopInbox(host: FeatureHost, name: string): Promise<void> {
  const running = await host.use(streams);
  const partitionCount = listStoredCounts(running.streams).get(name) ?? 1;
  const embedded = new HistoryStreams(
    running.streams,
    name,
    partitionCount === 1 ? undefined : { index: 0, count: partitionCount },
  );
  if (!embedded.findMissing().includes('inbox')) await embedded.defineInbox([], []);
}

function settingsOf({ database }: HistoryDefinition): DatabaseSettings {
  return must(database, 'the database of a history');
}

function toConfig(definition: HistoryDefinition): Pick<DatabaseConfig, 'tables' | 'timeoutMs'> {
  const { table = `history_${definition.name}`, sendTimeoutMs } = settingsOf(definition);
  return { tables: { readings: `${table}_readings`, entries: `${table}_entries` }, timeoutMs: sendTimeoutMs };
}

/** Builds the plan of the history's bridge. Without `hooks`, the plan can only be validated, not run. */
function toBridgePlan(definition: HistoryDefinition, hooks?: Hooks): FeatureBridgePlan {
  const { type } = settingsOf(definition);
  const databaseType = databaseTypes[type];
  // `fields` is the parsed resource document, and `texts` has the same fields as raw source strings. The bridge gets
  // the `database` part of each.
  const { fields, texts, keepsPlaceholders = false, warn } = must(definition.document, 'the document of a history');
  const options = (): DatabaseConnectorOptions => ({
    ...toConfig(definition),
    ...must(hooks, 'the hooks of a history that runs'),
  });
  // `forwards` tells the bridge which topics to queue. Its `key` is an expression, and messages with the same key stay
  // in order. The bridge ignores it and uses `keyOf` below. The constant must still stay, because queued records
  // identify their forward by its fields.
  const forwards = [{ from: historyTopics(definition), key: "''" }];
  const toBridgeFields = (document: object): object => {
    const databaseField = readField(document, findSpelling('database', Object.keys(document)) ?? '');
    const bridgeEntries = Object.entries(hasFields(databaseField) ? databaseField : {}).filter(
      ([name]) => !/^(?:type|table)$/i.test(name),
    );
    return { ...Object.fromEntries(bridgeEntries), forwards };
  };
  return {
    name: `${definition.name}.history`,
    fields: toBridgeFields(fields),
    texts: toBridgeFields(texts),
    keepsPlaceholders,
    warn,
    keyOf: createKeyReader(),
    connectors: {
      [type]: { ...databaseType, load: async () => createDatabaseConnector(await databaseType.load(), options) },
    },
  };
}
