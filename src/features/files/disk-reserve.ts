import { outsideCalls } from '../../cluster/rpc/call-scope.ts';
import type { RpcManager } from '../../cluster/rpc/rpc-manager.ts';
import type { Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import type { Logger } from '../../base/logger.ts';
import { within } from '../../base/time/waiting.ts';
import type { ContentStream } from './content-stream.ts';
import type { DiskClaims } from './disk-claims.ts';
import { fileSpaceContract, type SpaceRequest } from './wires.ts';

export interface DiskReserveParts {
  /** Name of this node. */
  readonly self: string;
  /** The reservations on this node's own disk. */
  readonly claims: DiskClaims;
  readonly rpc: RpcManager;
  readonly clock: Clock;
  readonly logger: Logger;
}

const timeoutMs = 2000;
const mebibyte = 1024 * 1024;

/**
 * Prevents uploaded files from using the last free space of each disk that stores them. The registry needs that space,
 * and an upload cannot be deleted without the registry. Before each write, this reserves (claims) the bytes on every
 * node that replicates the file's stream. Nodes that do not respond are skipped.
 */
export class DiskReserve {
  readonly #parts: DiskReserveParts;

  constructor(parts: DiskReserveParts) {
    this.#parts = parts;
  }

  /**
   * Rejects with `disk-full` if a replica of the stream has no room for `bytes` more. Without a stream, it checks this
   * node.
   */
  async check(bytes: number, stream?: ContentStream): Promise<void> {
    await this.#claim(stream === undefined ? [this.#parts.self] : await this.#findReplicas(stream), { bytes });
  }

  /** Appends parts starting at index `first`, or rejects with `disk-full`. */
  async append(stream: ContentStream, first: number, parts: readonly Uint8Array[]): Promise<void> {
    const id = `${stream.name}/${first}`;
    const nodes = await this.#findReplicas(stream);
    try {
      await this.#claim(nodes, { id, bytes: parts.reduce((sum, part) => sum + part.length, 0) });
      await stream.append(first, parts);
    } finally {
      for (const node of nodes) void this.#callDisk(node, (disk) => disk.release(id));
    }
  }

  /**
   * Lists the nodes whose disks must have room. While a replica is missing, that is all nodes, because any may become
   * one.
   */
  async #findReplicas(stream: ContentStream): Promise<readonly string[]> {
    const { self, rpc } = this.#parts;
    const replicas = await stream.findReplicas();
    const nodes = new Set([self, ...rpc.instances(fileSpaceContract.name).map(({ node }) => node)]);
    return [...nodes].filter((node) => replicas?.has(node) ?? true);
  }

  async #claim(nodes: readonly string[], request: SpaceRequest): Promise<void> {
    const missingBytes = await Promise.all(
      nodes.map(async (node) => (await this.#callDisk(node, (disk) => disk.claim(request))) ?? 0),
    );
    const missingMax = Math.max(0, ...missingBytes);
    if (missingMax === 0) return;
    const [node, size] = [nodes[missingBytes.indexOf(missingMax)], Math.ceil(missingMax / mebibyte)];
    const text = `the disk of node ${node} lacks at least ${size} MiB, because files leave a reserve: remove files, or free space there`;
    throw new ClusterError('disk-full', text);
  }

  /** Runs an operation on the claims of a node. Resolves with `undefined` if it fails or times out. */
  async #callDisk<Result>(
    node: string,
    operation: (disk: Pick<DiskClaims, 'claim' | 'release'>) => Promise<Result>,
  ): Promise<Result | undefined> {
    const { self, claims, rpc, clock, logger } = this.#parts;
    const [client, options] = [rpc.client(fileSpaceContract), { node, timeoutMs }];
    const remote = {
      claim: (request: SpaceRequest) => client.claim(request, options),
      release: (id: string) => client.release(id, options),
    };
    try {
      // Detach from the current call, because a release must outlive the call that wrote the parts.
      const pending = outsideCalls(() => operation(node === self ? claims : remote));
      return await within(clock, timeoutMs, pending, `the disk of node ${node} does not answer`);
    } catch (error) {
      logger.debug('the space for files on a node is not known', { node, error });
      return undefined;
    }
  }
}
