import type { Resolved } from '../../config/field.ts';
import { read, readDocument } from '../../config/read.ts';
import { durationToText } from '../../config/units.ts';
import { ClusterError } from '../../base/errors.ts';
import { optionError, withoutUndefined } from '../../base/option-checks.ts';
import { findTenant, toClusterName, toOwnName } from '../../base/tenant-names.ts';
import type { ResourceDocument } from '../../host/resource-kind.ts';
import { selectsNodes } from '../../state/resources/api/open-document.ts';
import type { DatabaseSettings } from './databases/options.ts';
import {
  findInboxError,
  findSummariesError,
  historyFields,
  historyName,
  historyResource,
  type HistorySettings,
  nodeHistoryName,
  type NodeHistoryOption,
  defaultInboxBytes,
  defaultSummariesMs,
} from './options.ts';

/**
 * Definition of one history, which stores the reported values and the events of the devices of some products. All names
 * are cluster-wide, with their tenant prefix.
 */
export interface HistoryDefinition {
  readonly name: string;
  readonly tenant: string | undefined;
  /** The recorded products, or `undefined` for all products of its tenant that no other history lists. */
  readonly products: readonly string[] | undefined;
  readonly settings: HistorySettings;
  /** The external database. If undefined, the history is stored on the nodes. */
  readonly database?: DatabaseSettings | undefined;
  /** The resource that defines the history, or `undefined` if it comes from the node's `history` option. */
  readonly document: ResourceDocument | undefined;
}

/** Reads a document of the kind `history`. Throws `invalid-options`. */
export function documentToDefinition(document: ResourceDocument): HistoryDefinition {
  const { name, tenant } = document;
  if (!historyName.pattern.test(toOwnName(name))) throw optionError('name', `give ${historyName.expected}`, name);
  if (selectsNodes(document)) {
    throw new ClusterError('invalid-options', 'nodes: every node answers for a history, so remove this field');
  }
  // Variables in the document have the prefix of bridges, because a bridge writes to the database and reads its
  // secrets.
  const { products, database, ...fields } = readDocument(historyResource, document, { variablePrefix: 'BRIDGE_' });
  if (database !== undefined && tenant !== undefined) {
    throw new ClusterError('invalid-options', 'database: a tenant cannot name a server, so remove this field');
  }
  if (database !== undefined && fields.keepSummariesMs !== undefined) {
    throw new ClusterError('invalid-options', 'keepSummaries: a database has no summaries, so remove this field');
  }
  if (database !== undefined && fields.inboxBytesMax !== undefined) {
    throw new ClusterError('invalid-options', 'inboxMax: a database has no inbox, so give database.queue.bytes');
  }
  if (database !== undefined && fields.partitions !== undefined) {
    throw new ClusterError('invalid-options', 'partitions: a database divides its data itself, so remove this field');
  }
  const prefixedProduct = products?.find((product) => findTenant(product) !== undefined);
  if (prefixedProduct !== undefined) {
    throw optionError('products', 'give names that do not begin with tenant--', prefixedProduct);
  }
  return {
    name,
    tenant,
    products: products && [...new Set(products)].map((product) => toClusterName(tenant, product)),
    settings: toSettings(database === undefined ? fields : { ...fields, keepSummariesMs: fields.keepMs }),
    database,
    document,
  };
}

/** Returns the history that a node's `history` option enables, if any. Throws `invalid-options`. */
export function findNodeDefinition(option: NodeHistoryOption): HistoryDefinition | undefined {
  if (option === undefined || option === false) return undefined;
  const settings = toSettings(option === true ? read(historyFields, {}) : option);
  return { name: nodeHistoryName, tenant: undefined, products: undefined, settings, document: undefined };
}

function toSettings(fields: Resolved<typeof historyFields>): HistorySettings {
  const { keepMs, keepSummariesMs = Math.max(keepMs, defaultSummariesMs), inboxBytesMax = defaultInboxBytes } = fields;
  const inboxError = findInboxError(fields);
  if (inboxError !== undefined) throw optionError('inboxMax', inboxError, inboxBytesMax);
  const summariesError = findSummariesError(fields);
  if (summariesError === undefined) {
    return { keepMs, keepSummariesMs, inboxBytesMax, ...withoutUndefined({ partitions: fields.partitions }) };
  }
  throw optionError('keepSummaries', summariesError, durationToText(keepSummariesMs));
}
