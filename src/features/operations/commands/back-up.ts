import { ClusterError } from '../../../core/errors.js';
import { writeBackup } from '../backup-folder.js';
import { operate, operationsContract } from '../operations-contract.js';
import type { GuestWork } from '../../../host/commands/command.js';

/** `scalebus backup`. */
export async function backUp(work: GuestWork, folder: string): Promise<void> {
  const { guest, print, timeoutMs } = work;
  const nodes = await findNodesWithData(work);
  if (nodes.length === 0) throw new ClusterError('not-found', 'no node has a data folder; start nodes with --data');
  for (const [node, bytes] of await writeBackup(folder, { caller: guest, nodes, timeoutMs })) {
    print({ node, bytes }, `copied ${node}: ${bytes} bytes`);
  }
}

async function findNodesWithData({ guest, terminal, timeoutMs }: GuestWork): Promise<readonly string[]> {
  const able = new Set((await guest.instances(operationsContract.name)).map(({ node }) => node));
  const nodes: string[] = [];
  for (const { name: node, status } of await guest.members()) {
    if (status !== 'alive' || !able.has(node)) {
      throw new ClusterError(
        'unavailable',
        `the backup would lack ${node}: it cannot be reached, or its release has no backup`,
      );
    }
    const { storage, slots } = await operate(guest, { node, timeoutMs }, 'condition', undefined);
    if (storage === 'folder') nodes.push(node);
    else if (storage === 'other' || slots > 0) {
      terminal.note(`the state of ${node} is not in the backup, because it has no data folder`);
    }
  }
  return nodes.toSorted();
}
