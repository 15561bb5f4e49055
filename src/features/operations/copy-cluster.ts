import { ClusterError } from '../../base/errors.ts';
import {
  type BackupFile,
  invokeOnNode,
  type OperationsCaller,
} from '../../host/operations-service/operations-contract.ts';

/** The nodes to copy, and where to write their files. */
export interface ClusterCopy {
  readonly caller: OperationsCaller;
  /** The nodes that have a data directory. */
  readonly nodes: readonly string[];
  /** The unique id of this backup. */
  readonly id: string;
  /** The timeout of each call. */
  readonly timeoutMs: number;
  readonly write: (node: string, path: string, chunks: AsyncIterable<Uint8Array>) => Promise<void>;
}

/**
 * Copies the data directories of running nodes. All nodes pause their writes before the first one resumes, so the
 * copies show the same moment.
 */
export async function copyCluster(copy: ClusterCopy): Promise<void> {
  const { caller, nodes, id, timeoutMs } = copy;
  const targets = nodes.map((node) => ({ node, timeoutMs }));
  try {
    const lists = await Promise.all(targets.map((target) => invokeOnNode(caller, target, 'beginBackup', id)));
    await Promise.all(targets.map((target) => invokeOnNode(caller, target, 'resumeWrites', id)));
    await Promise.all(nodes.map((node, at) => copyNode(copy, node, lists[at] ?? [])));
  } finally {
    // A node that misses this call ends its backup after a timeout.
    await Promise.allSettled(targets.map((target) => invokeOnNode(caller, target, 'endBackup', id)));
  }
}

async function copyNode(copy: ClusterCopy, node: string, files: readonly BackupFile[]): Promise<void> {
  for (const [index, { path, bytes }] of files.entries()) {
    if (!isDataPath(path)) {
      throw new ClusterError(
        'invalid-value',
        `the data directory of ${node} has the foreign file ${JSON.stringify(path)}; remove it`,
      );
    }
    await copy.write(node, path, readChunks(copy, node, index, bytes));
  }
}

async function* readChunks(
  { caller, id, timeoutMs }: ClusterCopy,
  node: string,
  file: number,
  bytes: number,
): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < bytes;) {
    const chunk = await invokeOnNode(caller, { node, timeoutMs }, 'readBackup', { id, file, at });
    at += chunk.length;
    yield chunk;
  }
}

/** True if a data directory can contain a file with this path. No such path can escape the directory. */
export function isDataPath(path: string): boolean {
  return path.split('/').every((name) => /^[\w%-][\w%.-]*$/.test(name));
}
