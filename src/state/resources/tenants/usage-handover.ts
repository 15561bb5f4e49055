/**
 * A drained node may never return, so it moves the usage that it has counted to another node. The receiver adds the
 * rows to its own, and the sender deletes them once that is on disk. Each count thus stays on exactly one node, unless
 * one of the two crashes in between.
 */
import { ClusterError } from '../../../base/errors.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import { perNode } from '../../../host/host-of.ts';
import { callWire, nodesOf } from '../../../host/operations/call-nodes.ts';
import { wasDrained } from '../../../host/operations-service/drain.ts';
import { registry } from '../../registry/feature.ts';
import { resourceService } from '../api/resource-changes.ts';
import { handedOverValue, tenantNodesPath } from './search-cluster.ts';
import { tenantWires, type UsageTransfer } from './tenant-wires.ts';
import { ledgerOf } from './usage-ledger.ts';

const rowsPerCall = 5000;
const callTimeoutMs = 5000;

/** The transfers that this node has added, so that a repeated call counts nothing twice. */
const acceptedIdsOf = perNode('accepted usage transfers', () => new Set<string>());

/** Moves all rows to a node with a data directory. If none takes them, they stay here, and a warning says so. */
export async function handOverUsage(host: FeatureHost): Promise<void> {
  const ledger = ledgerOf(host);
  const registryApi = host.api(registry);
  try {
    const rows = ledger.read();
    const nodesWithStorage = await registryApi.children(tenantNodesPath);
    const node = nodesOf(host.rpc, resourceService).find(
      (name) => name !== host.name && nodesWithStorage.includes(name),
    );
    // A single node keeps its rows until it runs again.
    if (node === undefined) return;
    for (let start = 0; start < rows.length; start += rowsPerCall) {
      const transfer = { id: `${host.name}/${host.epoch}/${start}`, rows: rows.slice(start, start + rowsPerCall) };
      await callWire(host.rpc, tenantWires.takeUsage, transfer, { node, timeoutMs: callTimeoutMs });
      await Promise.all(transfer.rows.map((row) => ledger.remove(row)));
    }
    if (nodesWithStorage.includes(host.name)) await registryApi.put(`${tenantNodesPath}/${host.name}`, handedOverValue);
  } catch (error) {
    host.parts.logger.warn('the usage of tenants was not handed over: start this node again before you remove it', {
      error,
    });
  }
}

/** Adds the rows of a drained node to those of this one. Resolves when they are on disk. */
export async function takeUsage(host: FeatureHost, { id, rows }: UsageTransfer): Promise<void> {
  const [ledger, acceptedIds] = [ledgerOf(host), acceptedIdsOf(host)];
  // This node deletes its own rows after it has sent them, and would delete whatever was added meanwhile.
  if (wasDrained(host)) throw new ClusterError('unavailable', `node ${host.name} is drained too`, { ran: false });
  if (!acceptedIds.has(id)) for (const row of rows) ledger.add(row.tenant, row, row.day);
  acceptedIds.add(id);
  ledger.save();
  await host.storage?.state.stored();
}
