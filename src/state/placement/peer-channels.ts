import { ByteReader, ByteWriter, emptyBytes } from '../../base/bytes.ts';
import { after, type Clock } from '../../base/clock.ts';
import type { NodeId } from '../../base/ids.ts';
import { nodeNameBytesMax } from '../../base/limits.ts';
import type { PayloadView } from '../../base/payload-view.ts';
import type { NodeMessage, SlotMessage } from './machine/placement-messages.ts';
import { placementWireVersion, writeNodeMessage, writeRole, writeSlotMessage } from './machine/placement-wire.ts';
import { ignoringSink } from '../../cluster/link/machine/ignoring-sink.ts';
import {
  type IncomingStream,
  type Link,
  type Links,
  type Stream,
  streamErrorCodes,
  type StreamSink,
} from '../../cluster/link/api.ts';

export interface PeerChannelsDeps {
  readonly links: Links;
  readonly clock: Clock;
  /** Handles an item from another node. Returns false if it is malformed. */
  readonly receive: (from: NodeId, item: ByteReader) => boolean;
  /** Called when a channel to or from a node was opened. Messages in flight on the previous one may be lost. */
  readonly opened: (node: string) => void;
  /** Called when the send queue for a node exceeded its limit. The queue is dropped, and the channel is reopened. */
  readonly overflowed: (node: string) => void;
}

/**
 * Transport of placement messages between nodes, used by `NodePlacement`. Each node opens one channel to every other
 * one, and only sends on it.
 *
 * The messages written in one turn of the event loop are batched into *items*, and sent in order. An item waits in a
 * bounded queue while the channel has no credit, and a long one is split into parts. If there is no channel to a node,
 * a third node relays the item.
 *
 * Delivery is not guaranteed: the state machine repeats what matters. These tags wrap an item:
 *
 *     128 relay     text receiver, item
 *     129 relayed   text sender, varint epoch, item
 *     130 part      bytes of a long item
 *     131 part      the last bytes of a long item
 */
export class PeerChannels {
  readonly #deps: PeerChannelsDeps;
  readonly #channels = new Map<string, Channel>();
  /** Channels that were written to in this turn, and are flushed at its end. */
  readonly #unflushedChannels = new Set<Channel>();
  /** This turn's messages for nodes without a channel. A third node relays them. */
  readonly #relayItems = new Map<string, ItemWriter>();
  /** The nodes to which a channel should be open. */
  #targets: ReadonlySet<string> = new Set();
  #isFlushScheduled = false;

  constructor(deps: PeerChannelsDeps) {
    this.#deps = deps;
  }

  /**
   * Opens a channel to each of these nodes that has a link, and closes the others. Called when nodes or links change.
   */
  update(nodes: readonly string[]): void {
    this.#targets = new Set(nodes);
    for (const [node, channel] of this.#channels) if (!this.#targets.has(node)) this.#close(node, channel);
    for (const node of nodes) this.#open(node);
  }

  stop(): void {
    this.update([]);
  }

  /** Sends a message that concerns the node as a whole, such as a lease request. */
  sendNode(node: string, message: NodeMessage): void {
    writeNodeMessage(this.#prepareWriter(node).writer, message);
  }

  /**
   * Sends a message about one slot (group of keys) of a role (kind of keys). The role's name is written only when it
   * differs from that of the previous message in the item.
   */
  sendSlot(node: string, role: string, message: SlotMessage): void {
    const channel = this.#prepareWriter(node);
    if (channel.role !== role) {
      writeRole(channel.writer, role);
      channel.role = role;
    }
    writeSlotMessage(channel.writer, message);
  }

  /** Accepts the channel of another node. */
  accept({ stream }: IncomingStream): StreamSink {
    const { link } = stream;
    if (link.peer.role !== 'peer') {
      stream.fail(streamErrorCodes.rejected, emptyBytes);
      return ignoringSink;
    }
    let consumedCount = 0;
    const parts = new ItemParts();
    stream.request(creditWindow);
    this.#deps.opened(link.peer.name);
    return {
      ...ignoringSink,
      onNext: (payload: PayloadView) => {
        const item = parts.add(payload.data());
        if (item !== undefined && !this.#receive(link.peer, item)) {
          link.close('protocol');
          return;
        }
        consumedCount += 1;
        if (consumedCount < creditWindow / 2) return;
        stream.request(consumedCount);
        consumedCount = 0;
      },
      onComplete: () => stream.complete(),
    };
  }

  /**
   * Handles a complete item: delivers it, or forwards it if this node is the relay. Returns false if it is malformed.
   */
  #receive(from: NodeId, item: Uint8Array): boolean {
    const reader = new ByteReader(item);
    if (item[0] !== relayTag && item[0] !== relayedTag) return this.#deps.receive(from, reader);
    const tag = reader.u8();
    const name = reader.text(nodeNameBytesMax);
    if (tag === relayedTag) return this.#deps.receive({ name, epoch: reader.varint() }, reader);
    const writer = new ByteWriter(item.length);
    writer.u8(relayedTag);
    writer.text(from.name);
    writer.varint(from.epoch);
    writer.bytes(reader.rest());
    if (reader.ok) this.#sendItem(this.#channels.get(name), writer.view());
    return reader.ok;
  }

  #sendItem(channel: Channel | undefined, item: Uint8Array): void {
    if (channel === undefined) return;
    channel.add(item);
    this.#flush(channel.link.peer.name, channel);
  }

  #open(node: string): void {
    const existing = this.#channels.get(node);
    const link = this.#deps.links.findLink(node);
    if (link === undefined || !this.#targets.has(node) || existing?.link === link) return;
    const channel = new Channel(link);
    const reopen = (): void => {
      if (this.#channels.get(node) !== channel) return;
      this.#channels.delete(node);
      this.#openLater(node);
    };
    const stream = link.open(
      { kind: 'placement', interaction: 'channel', metadata: emptyBytes, data: emptyBytes, credit: 1 },
      { ...ignoringSink, onFail: reopen, onCancel: reopen, onCredit: () => this.#flush(node, channel) },
    );
    // A string is the reason why the stream could not be opened.
    if (typeof stream === 'string') {
      this.#openLater(node);
      return;
    }
    channel.stream = stream;
    this.#channels.set(node, channel);
    this.#deps.opened(node);
  }

  /** Retries opening a channel after a delay, because a node that has just started may refuse it. */
  #openLater(node: string): void {
    const { clock } = this.#deps;
    clock.setTimer(after(clock.now(), reopenMs), () => this.#open(node));
  }

  #close(node: string, channel: Channel): void {
    this.#channels.delete(node);
    channel.stream?.complete();
  }

  /** Returns the item to which the next message for a node is appended, and starts one if necessary. */
  #prepareWriter(node: string): ItemWriter {
    const channel = this.#channels.get(node);
    if (channel === undefined) return this.#relayItems.get(node) ?? this.#beginRelayItem(node);
    const { writer } = channel;
    if (writer.length >= itemBytes) channel.cut();
    if (writer.length > 0) return channel;
    writer.u8(placementWireVersion);
    this.#unflushedChannels.add(channel);
    this.#scheduleFlush();
    return channel;
  }

  #beginRelayItem(node: string): ItemWriter {
    const relayItem = { writer: new ByteWriter(64), role: undefined };
    relayItem.writer.u8(relayTag);
    relayItem.writer.text(node);
    relayItem.writer.u8(placementWireVersion);
    this.#relayItems.set(node, relayItem);
    this.#scheduleFlush();
    return relayItem;
  }

  #scheduleFlush(): void {
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    this.#deps.clock.afterTurn(() => {
      this.#isFlushScheduled = false;
      for (const channel of this.#unflushedChannels) this.#flush(channel.link.peer.name, channel);
      this.#unflushedChannels.clear();
      if (this.#relayItems.size === 0) return;
      // Rotate the relay node, because it may have no link to the receiver either.
      const rotation = Math.floor(this.#deps.clock.now() / relayRotationMs);
      const relay = [...this.#channels.values()][rotation % this.#channels.size];
      for (const { writer } of this.#relayItems.values()) this.#sendItem(relay, writer.view());
      this.#relayItems.clear();
    });
  }

  #flush(node: string, channel: Channel): void {
    if (this.#channels.get(node) !== channel || channel.send()) return;
    this.#close(node, channel);
    this.#deps.overflowed(node);
    this.#openLater(node);
  }
}

interface ItemWriter {
  readonly writer: ByteWriter;
  role: string | undefined;
}

/** Reassembles the parts of long items. */
class ItemParts {
  #joined: ByteWriter | undefined;

  /** Returns the item when it is complete. An item that is too long is returned empty, which is malformed. */
  add(bytes: Uint8Array): Uint8Array | undefined {
    if (bytes[0] !== partTag && bytes[0] !== lastPartTag) return bytes;
    const joined = this.#joined ?? new ByteWriter(2 * partBytes);
    if (joined.length > waitingBytesMax) return emptyBytes;
    joined.bytes(bytes.subarray(1));
    this.#joined = bytes[0] === partTag ? joined : undefined;
    return bytes[0] === partTag ? undefined : joined.view();
  }
}

/** The outgoing channel to one node, with the item being written and the queue of items that wait for credit. */
class Channel implements ItemWriter {
  readonly link: Link;
  readonly writer = new ByteWriter(1024);
  stream: Stream | undefined;
  /** The role of the last message in `writer`. */
  role: string | undefined;
  readonly #items: Uint8Array[] = [];
  #itemsBytes = 0;

  constructor(link: Link) {
    this.link = link;
  }

  /** Finishes the item that is being written, and queues it. */
  cut(): void {
    this.add(this.writer.take());
    this.#reset();
  }

  /** Queues an item. A long one is split into parts, because a link limits the size of a payload. */
  add(item: Uint8Array): void {
    for (let start = 0; start < item.length; start += partBytes) {
      const part = item.length <= partBytes ? item : toPart(item, start);
      this.#items.push(part);
      this.#itemsBytes += part.length;
    }
  }

  /** Sends what the credit allows. Returns false if the queue exceeds `waitingBytesMax`. */
  send(): boolean {
    const { stream, writer } = this;
    if (stream === undefined) return true;
    if (writer.length > 0) {
      // Fast path: nothing is queued, and `nextLent` sends from the writer's buffer, which can be reused as soon as the
      // call returns.
      if (
        this.#items.length === 0 &&
        writer.length <= partBytes &&
        stream.credit > 0 &&
        stream.nextLent !== undefined
      ) {
        stream.nextLent(writer.view());
        this.#reset();
        return true;
      }
      this.cut();
    }
    let sent = 0;
    while (stream.credit > 0 && sent < this.#items.length) {
      const item = this.#items[sent] ?? emptyBytes;
      sent += 1;
      this.#itemsBytes -= item.length;
      stream.next(emptyBytes, item);
    }
    this.#items.splice(0, sent);
    return this.#itemsBytes <= waitingBytesMax;
  }

  #reset(): void {
    this.writer.reset();
    this.role = undefined;
  }
}

function toPart(item: Uint8Array, start: number): Uint8Array {
  const bytes = item.subarray(start, start + partBytes);
  const part = new Uint8Array(bytes.length + 1);
  part[0] = start + partBytes < item.length ? partTag : lastPartTag;
  part.set(bytes, 1);
  return part;
}

const relayTag = 128;
const relayedTag = 129;
const partTag = 130;
const lastPartTag = 131;
const partBytes = 262_144;
const relayRotationMs = 1000;
/** Max items in flight to a node. */
const creditWindow = 32;
/** Size at which an item is finished, so that the next message begins a new one. */
const itemBytes = 65_536;
/** Max bytes queued for a slow node. */
const waitingBytesMax = 64 * 1024 * 1024;
const reopenMs = 250;
