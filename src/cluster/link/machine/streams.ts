/**
 * The bookkeeping of open streams for `RsocketEngine`. Streams are local if this side opened them, and remote
 * otherwise. A stream's tag is the first byte of its request's metadata, and names its module, such as RPC or the bus.
 * A pending request is a lightweight stand-in for a local stream that expects one response.
 */
import { int31Max } from './frame.ts';
import type { PendingRequest } from './pending-request.ts';
import type { RsocketStream } from './stream.ts';
import { StreamTable } from './stream-table.ts';

/** The open streams of one connection, of both sides, and the next stream id. */
export class Streams {
  /** Number of open streams of both sides, by tag. */
  readonly countByTag: Int32Array = new Int32Array(256);
  readonly #isClient: boolean;
  readonly #local = new StreamTable<RsocketStream>();
  /** Requests of this side that wait for their single response. They are not in `#local`. */
  readonly #pending = new StreamTable<PendingRequest>();
  readonly #remote = new StreamTable<RsocketStream>();
  #nextId: number;

  constructor(isClient: boolean, firstId: number | undefined) {
    this.#isClient = isClient;
    this.#nextId = firstId ?? (isClient ? 1 : 2);
  }

  get localCount(): number {
    return this.#local.size + this.#pending.size;
  }

  /** Number of this side's requests that wait for their single response. */
  get pendingCount(): number {
    return this.#pending.size;
  }

  get remoteCount(): number {
    return this.#remote.size;
  }

  /** Returns the stream of an id. Replaces a pending request by a stream. */
  find(id: number): RsocketStream | undefined {
    if (!this.isLocalId(id)) return this.#remote.find(id);
    const pending = this.#pending.find(id);
    return pending === undefined ? this.#local.find(id) : this.#toStream(pending);
  }

  /** Returns the pending request of an id; `undefined` if it has ended or was replaced by a stream. */
  findPending(id: number): PendingRequest | undefined {
    return this.isLocalId(id) ? this.#pending.find(id) : undefined;
  }

  /** "A client MUST generate odd Stream IDs and a server MUST generate even Stream IDs" (Stream Identifiers). */
  isLocalId(id: number): boolean {
    return (id & 1) === (this.#isClient ? 1 : 0);
  }

  /** Returns the next id that is not in use. Ids wrap around after the largest. */
  takeId(): number {
    let id = this.#nextId;
    while (this.#pending.find(id) !== undefined || this.#local.find(id) !== undefined) id = this.#idAfter(id);
    this.#nextId = this.#idAfter(id);
    return id;
  }

  add(stream: RsocketStream, tag: number): void {
    stream.isListed = true;
    stream.tag = tag;
    (stream.isRequester ? this.#local : this.#remote).add(stream);
    this.#adjustTagCount(tag, 1);
  }

  addPending(pending: PendingRequest): void {
    this.#pending.add(pending);
    this.#adjustTagCount(pending.tag, 1);
  }

  removePending(pending: PendingRequest): void {
    this.#pending.remove(pending.id);
    this.#adjustTagCount(pending.tag, -1);
  }

  /** Changes the tag of a stream. */
  setTag(stream: RsocketStream, tag: number): void {
    if (stream.isListed) {
      this.#adjustTagCount(stream.tag, -1);
      this.#adjustTagCount(tag, 1);
    }
    stream.tag = tag;
  }

  remove(stream: RsocketStream): void {
    stream.isListed = false;
    (stream.isRequester ? this.#local : this.#remote).remove(stream.id);
    this.#adjustTagCount(stream.tag, -1);
  }

  /** Returns a copy of all streams, for the end of the connection. */
  all(): RsocketStream[] {
    for (const pending of this.#pending.all()) this.#toStream(pending);
    return [...this.#local.all(), ...this.#remote.all()];
  }

  #toStream(pending: PendingRequest): RsocketStream {
    this.removePending(pending);
    const stream = pending.toStream();
    this.add(stream, pending.tag);
    return stream;
  }

  #idAfter(id: number): number {
    return id + 2 > int31Max ? (this.#isClient ? 1 : 2) : id + 2;
  }

  #adjustTagCount(tag: number, change: number): void {
    this.countByTag[tag] = (this.countByTag[tag] ?? 0) + change;
  }
}
