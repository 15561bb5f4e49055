import { outsideCalls } from '../../cluster/rpc/call-scope.js';
import type { RpcManager } from '../../cluster/rpc/rpc-manager.js';
import type { Clock } from '../../base/clock.js';
import { ClusterError } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';
import { within } from '../../base/time/waiting.js';
import type { ContentStream } from './content-stream.js';
import type { DiskClaims } from './disk-claims.js';
import { fileSpaceContract, type SpaceRequest } from './wires.js';

/** What the disks are asked with. */
export interface DiskReserveParts {
  readonly self: string;
  readonly claims: DiskClaims;
  readonly rpc: RpcManager;
  readonly clock: Clock;
  readonly logger: Logger;
}

const answerMs = 2000;
const mebibyte = 1024 * 1024;

/**
 * Keeps files out of the last free space of each disk that holds them. The registry needs that space, and only the registry can end an upload.
 * A node that does not answer, or has an earlier release, is left out.
 */
export class DiskReserve {
  readonly #parts: DiskReserveParts;

  constructor(parts: DiskReserveParts) {
    this.#parts = parts;
  }

  /** Rejects with `disk-full` if a replica of the stream has no space for `bytes` more. Without a stream it asks this node. */
  async check(bytes: number, stream?: ContentStream): Promise<void> {
    await this.#claim(stream === undefined ? [this.#parts.self] : await this.#findReplicas(stream), { bytes });
  }

  /** Stores parts from an index on, or rejects with `disk-full`. */
  async append(stream: ContentStream, first: number, parts: readonly Uint8Array[]): Promise<void> {
    const id = `${stream.name}/${first}`;
    const nodes = await this.#findReplicas(stream);
    try {
      await this.#claim(nodes, { id, bytes: parts.reduce((sum, part) => sum + part.length, 0) });
      await stream.append(first, parts);
    } finally {
      for (const node of nodes) void this.#ask(node, (disk) => disk.release(id));
    }
  }

  /** While a replica is missing, any node may get it. */
  async #findReplicas(stream: ContentStream): Promise<readonly string[]> {
    const { self, rpc } = this.#parts;
    const replicas = await stream.findReplicas();
    const nodes = new Set([self, ...rpc.instances(fileSpaceContract.name).map(({ node }) => node)]);
    return [...nodes].filter((node) => replicas?.has(node) ?? true);
  }

  async #claim(nodes: readonly string[], wish: SpaceRequest): Promise<void> {
    const lacks = await Promise.all(
      nodes.map(async (node) => (await this.#ask(node, (disk) => disk.claim(wish))) ?? 0),
    );
    const most = Math.max(0, ...lacks);
    if (most === 0) return;
    const [node, size] = [nodes[lacks.indexOf(most)], Math.ceil(most / mebibyte)];
    const text = `the disk of node ${node} lacks at least ${size} MiB, because files leave a reserve: remove files, or free space there`;
    throw new ClusterError('disk-full', text);
  }

  async #ask<Answer>(
    node: string,
    question: (disk: Pick<DiskClaims, 'claim' | 'release'>) => Promise<Answer>,
  ): Promise<Answer | undefined> {
    const { self, claims, rpc, clock, logger } = this.#parts;
    const [client, options] = [rpc.client(fileSpaceContract), { node, timeoutMs: answerMs }];
    const remote = {
      claim: (wish: SpaceRequest) => client.claim(wish, options),
      release: (id: string) => client.release(id, options),
    };
    try {
      // A release does not end with the call that has written.
      const asking = outsideCalls(() => question(node === self ? claims : remote));
      return await within(clock, answerMs, asking, `the disk of node ${node} does not answer`);
    } catch (error) {
      logger.debug('the space for files on a node is not known', { node, error });
      return undefined;
    }
  }
}
