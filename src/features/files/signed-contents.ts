import type { Access } from '../../cluster/access/api.js';
import type { RpcManager } from '../../cluster/rpc/rpc-manager.js';
import type { Clock } from '../../base/clock.js';
import { BoundedMap } from '../../base/collections/bounded-map.js';
import { ClusterError, readField } from '../../base/errors.js';
import { findRendezvous } from '../../base/rendezvous.js';
import type { Secrets } from '../../base/secrets.js';
import { majorityMs } from '../../base/time/cautious-time.js';
import type { NodeStreams } from '../../state/streams/api/engine.js';
import { ContentStream, contentStreamStart } from './content-stream.js';
import { Lanes } from './lanes.js';
import { checkTicket, noContent, readTicket, type Ticket } from './tickets.js';
import { hubCopiesContract, partBytes, type Seal } from './wires.js';

/** A content that a ticket has opened. It can be read to its end, also after the ticket has expired. */
export interface OpenContent extends Seal {
  /** The caller MUST NOT change the bytes. */
  readPart(index: number): Promise<Uint8Array>;
}

/** What tickets are checked with. */
export interface SignedContentsParts {
  readonly streams: NodeStreams;
  readonly rpc: RpcManager;
  readonly clock: Clock;
  readonly secrets: Secrets;
  readonly access: Pick<Access, 'findTenant'>;
}

/** Where the parts of a content come from. `check` runs before each read, also from the cache. */
interface PartSource {
  readonly check?: (isNextPart: boolean) => Promise<void>;
  readonly load: (index: number) => Promise<Uint8Array>;
}

/** 16 MiB, so that a fleet reads the disk once for a usual firmware. */
const cachedPartsMax = 64;
const cachedSealsMax = 5000;
/** Parts that are read from the streams at the same time. */
const laneCount = 4;
/** Longer than an edge waits for a part of its hub. */
const edgeCallMs = 70_000;

/** Opens contents for those who have a ticket. It needs no registry. At an edge, a ticket of another cluster is one of the hub. */
export class SignedContents {
  readonly #parts: SignedContentsParts;
  readonly #seals = new BoundedMap<string, Promise<Seal>>(cachedSealsMax);
  readonly #cached = new BoundedMap<string, Promise<Uint8Array>>(cachedPartsMax);
  /** For each large content, the reader that has asked last. */
  readonly #lastReaders = new BoundedMap<string, OpenContent>(cachedPartsMax);
  readonly #lanes = new Lanes(laneCount);

  constructor(parts: SignedContentsParts) {
    this.#parts = parts;
  }

  /** `asker` is an address or a device. Rejects with `not-found`, or with `unauthorized` for a ticket that has expired or whose tenant is suspended. */
  async open(text: string, asker: string): Promise<OpenContent> {
    const { streams, secrets, clock, access } = this.#parts;
    const ticket = readTicket(text);
    const stream = new ContentStream(streams, contentStreamStart + ticket.content);
    // This node may have been away while the file was removed.
    await streams.forgetRemoved(stream.name);
    if (!stream.isKnown) return this.#openAtEdge(ticket, { ticket: text, asker });
    const seal = await remember(this.#seals, stream.name, async () => {
      const found = (await stream.readEnd().catch(hideStream)).seal;
      if (found === undefined) throw noContent();
      return found;
    });
    checkTicket(secrets, ticket, seal.key, majorityMs(clock));
    if (seal.tenant !== undefined && access.findTenant(seal.tenant)?.phase !== undefined) {
      throw new ClusterError('unauthorized', 'the tenant of this file is suspended');
    }
    return this.#read(ticket.content, seal, {
      async check(isNextPart) {
        // The cache outlives a removed file.
        if (isNextPart) await streams.forgetRemoved(stream.name);
        if (!stream.isKnown) throw noContent();
      },
      load: (index) => this.#lanes.run(ticket.content, () => stream.readPart(index).catch(hideStream)),
    });
  }

  /**
   * A lone reader of a content that is larger than the cache leaves no parts there. They would push out all others and be gone before their
   * next use, and the collector would free them only after several times the size of the cache.
   */
  #read(content: string, seal: Seal, { check, load }: PartSource): OpenContent {
    const isLarge = seal.size > cachedPartsMax * partBytes;
    let [lastIndex, isAlone] = [-1, true];
    const readPart = async (index: number): Promise<Uint8Array> => {
      const isNextPart = lastIndex >= 0 && index !== lastIndex;
      if (isLarge) {
        isAlone &&= lastIndex < 0 || this.#lastReaders.get(content) === opened;
        this.#lastReaders.set(content, opened);
        if (isNextPart && isAlone) this.#cached.delete(`${content} ${lastIndex}`);
        isAlone ||= isNextPart;
      }
      lastIndex = index;
      await check?.(isNextPart);
      return remember(this.#cached, `${content} ${index}`, () => load(index));
    };
    const opened = { ...seal, readPart };
    return opened;
  }

  /** All nodes of an edge ask the same node for one content, so it crosses the link once. */
  async #openAtEdge({ content }: Ticket, question: { ticket: string; asker: string }): Promise<OpenContent> {
    const { rpc } = this.#parts;
    const nodes = rpc.instances(hubCopiesContract.name).map(({ node }) => node);
    const node = nodes[findRendezvous(content, nodes)];
    if (node === undefined) throw noContent();
    const [client, options] = [rpc.client(hubCopiesContract), { node, timeoutMs: edgeCallMs }];
    const seal = await client.open(question, options);
    return this.#read(content, seal, { load: (index) => client.part({ content, index }, options) });
  }
}

/** Up to `length` bytes of the part that has the byte `offset` of its content. Throws `damaged` if the part ends before it. */
export function slicePart(part: Uint8Array, offset: number, length: number): Uint8Array {
  const start = offset % partBytes;
  if (start >= part.length) throw new ClusterError('damaged', 'a part of the file is too short');
  return part.subarray(start, start + length);
}

/** All who ask at the same time share one read. A failure is not kept. */
function remember<Value>(
  cache: BoundedMap<string, Promise<Value>>,
  key: string,
  load: () => Promise<Value>,
): Promise<Value> {
  const known = cache.get(key);
  const value = known ?? load();
  cache.set(key, value);
  if (known === undefined) value.catch(() => cache.get(key) === value && cache.delete(key));
  return value;
}

function hideStream(error: unknown): never {
  throw readField(error, 'code') === 'not-found' ? noContent() : error;
}
