/**
 * Defines the resource kind `history`, so that users can create a history (the stored data of devices) by applying a
 * document. The resources feature calls these hooks to validate a document, to warn about data that a change would
 * delete, and to run the history.
 */

import type { Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import { findTenant, toOwnName } from '../../base/tenant-names.ts';
import type { FeatureHost, KindContext } from '../../host/feature.ts';
import type { DataLoss, DocumentKind, RetentionLimits, ResourceKind } from '../../host/resource-kind.ts';
import { NodeClock } from '../../io/nodejs/node-clock.ts';
import { streams } from '../../state/streams/feature.ts';
import { defaultQueueSize } from '../bridges/api/queue-size.ts';
import { checkPartitionCount, listStoredCounts } from './embedded/partitions.ts';
import { documentToDefinition, type HistoryDefinition } from './history-definition.ts';
import { loadHistory } from './load-history.ts';
import type { NodeHistories } from './node-histories.ts';
import { historyResource } from './options.ts';
import { limitsToLoss } from '../../host/lowered-limits.ts';
import { durationToText, findSizeBytes, sizeToText } from '../../config/units.ts';

/**
 * Maximum number of a tenant's histories that have streams, including those whose documents were deleted. Each
 * partition counts as one.
 */
const storedHistoriesMax = 20;

/**
 * The resource kind `history`. Deleting the document keeps the stored data, because a rollback could not restore it.
 */
export function createKinds(host: FeatureHost, { exists }: KindContext): Record<string, ResourceKind> {
  const load = async (): Promise<NodeHistories> => (await loadHistory(host)).histories;
  const history: ResourceKind = {
    stage: 'storage',
    check: async (document) => {
      const definition = documentToDefinition(document);
      await checkDatabase(definition, host.parts.clock);
      (await load()).check(definition);
      // `isDraft` is true while a user applies the document, before it is stored. A history with a database stores
      // nothing in streams, so it needs no such check.
      if (document.isDraft === true && definition.database === undefined) await checkStreams(host, definition);
    },
    // Values that no two documents of a tenant may share, so that each product has only one history.
    claims: (document) => {
      const { products } = documentToDefinition(document);
      return products?.map((product) => `products: ${toOwnName(product)}`) ?? ['products: every other product'];
    },
    // Describes the data that applying the document would delete. `before` is undefined for a new document, and `after`
    // for a deleted one.
    findLoss: async ({ before, after }) => {
      if (after === undefined) return undefined;
      const next = documentToDefinition(after);
      if (before !== undefined) return findLoss(toRetentionLimits(documentToDefinition(before)), next);
      // Even a new document may delete data, because a history of this name can be left over from the nodes' `history`
      // option or from a deleted document. Its streams reveal that, or, if it used a database, the queue of its bridge.
      // Its earlier retention is unknown, so pass no limits (`{}`), which makes every new limit count as a possible
      // loss.
      const nodeStreams = (await host.use(streams)).streams;
      const hasQueue = nodeStreams.definitionOf(`bridge.${next.name}.history`) !== undefined;
      return hasQueue || listStoredCounts(nodeStreams).has(next.name) ? findLoss({}, next) : undefined;
    },
    start: async (document) => {
      const documentExists = (): boolean => exists(`history/${document.name}`);
      return (await load()).run(documentToDefinition(document), { documentExists });
    },
  };
  return { history };
}

/** Validation of the kind `history` that works without a node. */
export const documentKinds: Record<string, DocumentKind> = {
  history: {
    fields: historyResource,
    check: (document) => checkDatabase(documentToDefinition(document), new NodeClock()),
  },
};

function findLoss(before: RetentionLimits, after: HistoryDefinition): DataLoss {
  return limitsToLoss(before, toRetentionLimits(after), {
    keepMs: (limit) => `readings, events and alarms older than ${durationToText(limit)}`,
    ...(!after.database && {
      keepSummariesMs: (limit: number) => `hourly summaries older than ${durationToText(limit)}`,
    }),
    ...(before['bytes'] !== undefined && {
      bytes: (limit: number) => `all but the newest ${sizeToText(limit)} of queued messages`,
    }),
  });
}

/**
 * Returns the ages and the size beyond which a history deletes data. `bytes` is the size of the queue of reports that
 * wait for an external database. It only counts if that queue drops old messages when it is full.
 */
function toRetentionLimits({ settings: { keepMs, keepSummariesMs }, database }: HistoryDefinition): RetentionLimits {
  const { bytes = findSizeBytes(defaultQueueSize), whenFull } = database?.queue ?? {};
  return { keepMs, keepSummariesMs, bytes: whenFull === 'drop-oldest' ? bytes : undefined };
}

/**
 * Throws if the streams of a history cannot be created: its number of partitions has changed or is not possible in this
 * cluster, or its tenant has too many histories.
 */
async function checkStreams(
  host: FeatureHost,
  { name, tenant, settings: { partitions = 1 } }: HistoryDefinition,
): Promise<void> {
  const running = await host.use(streams);
  checkPartitionCount(running.streams, name, partitions);
  const partitionCounts = listStoredCounts(running.streams);
  if (partitionCounts.has(name)) return;
  const obstacle = partitions === 1 ? undefined : running.streams.partitions.findObstacle();
  if (obstacle !== undefined) throw new ClusterError('incompatible', `partitions: ${obstacle}`);
  if (tenant === undefined) return;
  // Without this limit, a tenant could add any number of streams by applying and deleting documents.
  const used = [...partitionCounts].reduce(
    (sum, [historyName, count]) => (findTenant(historyName) === tenant ? sum + count : sum),
    0,
  );
  if (used + partitions <= storedHistoriesMax) return;
  const limit = `${storedHistoriesMax} histories${partitions === 1 ? '' : ', and each partition counts as one'}`;
  const remedy = 'use an earlier name again, or ask the operator to remove the streams of one';
  throw new ClusterError('too-large', `name: a tenant can have the data of ${limit}: ${remedy}`);
}

async function checkDatabase(definition: HistoryDefinition, clock: Clock): Promise<void> {
  if (definition.database === undefined) return;
  await (await import('./databases/run-database-store.ts')).checkDatabase(definition, clock);
}
