import type { Clock } from '../../../base/clock.ts';
import type { DirectNotice, Notice, NoticesRequest, SlotRoute } from '../machine/slot/commands.ts';
import type { Serial } from '../machine/slot/records.ts';
import { type BrokerPeers, requestBytes, sizeOf } from './broker-peers.ts';

export interface NodeNoticesDeps {
  readonly clock: Clock;
  readonly peers: BrokerPeers;
  /** Identifies this run of the broker. Receivers detect a resent request by its source and number. */
  readonly source: string;
  readonly onNotice: (notice: Notice) => void;
  /** Called when a message that no slot stores is dropped, because the queue for its node is full. */
  readonly onDropped: (notice: DirectNotice) => void;
}

type OnEnd = (hasArrived: boolean) => void;

interface WaitingNotice {
  notice: Notice;
  readonly onEnd: OnEnd | undefined;
  /** The callbacks of later routes that have replaced this one. */
  laterOnEnds: OnEnd[] | undefined;
}

interface NodeQueue {
  readonly waiting: WaitingNotice[];
  /** The last route of each slot that was queued after `request` was created. */
  readonly routes: Map<number, WaitingNotice>;
  /** The request with the first waiting notices. It is resent unchanged until the node responds. */
  request: NoticesRequest | undefined;
  isSending: boolean;
  bytes: number;
}

/**
 * Delivers notices to brokers exactly once and in order, as long as the receiving broker is in the cluster. A _notice_
 * is a one-way message from the node that stores a session to another broker, such as a packet to send to a client or
 * an order to disconnect it. A `direct` notice carries an MQTT message that is stored nowhere.
 *
 * A `route` notice lists all that a partition of the sessions subscribes to, and can be large. So a later one replaces
 * the one that still waits, and a silent broker does not make them pile up.
 */
export class NodeNotices {
  readonly #deps: NodeNoticesDeps;
  readonly #queues = new Map<string, NodeQueue>();
  /** The source and number of the last request from each node, for deduplication. */
  readonly #received = new Map<string, Serial>();
  /** The last broadcast of each slot's route. */
  readonly #broadcasts = new Map<number, { readonly stamp: number; readonly delivered: Promise<unknown> }>();
  #number = 0;

  constructor(deps: NodeNoticesDeps) {
    this.#deps = deps;
  }

  /**
   * Queues a notice for a node. A notice for this node is delivered synchronously. `onEnd` gets false if the node is
   * not a broker, leaves first, or has a full queue.
   */
  send(node: string, notice: Notice, onEnd?: OnEnd): void {
    const { peers, onNotice, onDropped } = this.#deps;
    if (!peers.others.has(node)) {
      if (node === peers.self) onNotice(notice);
      onEnd?.(node === peers.self);
      return;
    }
    let queue = this.#queues.get(node);
    if (queue === undefined) {
      queue = { waiting: [], routes: new Map(), request: undefined, isSending: false, bytes: 0 };
      this.#queues.set(node, queue);
    }
    // Only `direct` notices need a limit. The others are bounded by the sessions and their Receive Maximum.
    if (notice.kind === 'direct' && queue.bytes >= waitingBytesMax) {
      if (onEnd === undefined) onDropped(notice);
      else onEnd(false);
      return;
    }
    queue.bytes += sizeOf(notice);
    if (notice.kind === 'route' && replaceRoute(queue, notice, onEnd)) return;
    const waiting = { notice, onEnd, laterOnEnds: undefined };
    if (notice.kind === 'route') queue.routes.set(notice.route.slot, waiting);
    if (queue.waiting.push(waiting) === 1) this.#schedule(node, queue);
  }

  /** Resolves when each broker has the notice or has left. The promise does not keep a replaced route in memory. */
  sendToAll(notice: Notice): Promise<unknown> {
    const { self, others } = this.#deps.peers;
    return Promise.all(
      [self, ...others.keys()].map((node) => new Promise((resolve) => this.send(node, notice, resolve))),
    );
  }

  /** Like `sendToAll`. The slot and its subscribers on this node share one broadcast of each version of the route. */
  broadcastRoute(route: SlotRoute): Promise<unknown> {
    const last = this.#broadcasts.get(route.slot);
    if (last?.stamp === route.stamp) return last.delivered;
    const delivered = this.sendToAll({ kind: 'route', route });
    this.#broadcasts.set(route.slot, { stamp: route.stamp, delivered });
    return delivered;
  }

  receive({ source, number, notices }: NoticesRequest, node: string): void {
    const last = this.#received.get(node);
    if (last?.source === source && last.number >= number) return;
    this.#received.set(node, { source, number });
    for (const notice of notices) this.#deps.onNotice(notice);
  }

  /** Retries failed requests, and drops the queues of brokers that have left. */
  tick(): void {
    const { others } = this.#deps.peers;
    for (const node of this.#received.keys()) if (!others.has(node)) this.#received.delete(node);
    for (const [node, queue] of this.#queues) {
      if (others.has(node)) this.#schedule(node, queue);
      else {
        this.#queues.delete(node);
        for (const waiting of queue.waiting.splice(0)) end(waiting, false);
      }
    }
  }

  #schedule(node: string, queue: NodeQueue): void {
    if (queue.isSending || queue.waiting.length === 0) return;
    queue.isSending = true;
    this.#deps.clock.afterTurn(() => void this.#flush(node, queue));
  }

  async #flush(node: string, queue: NodeQueue): Promise<void> {
    const request = (queue.request ??= this.#createRequest(queue));
    const reply = await this.#deps.peers.request(node, request);
    queue.isSending = false;
    if (reply === undefined) return;
    queue.request = undefined;
    for (const waiting of queue.waiting.splice(0, request.notices.length)) {
      queue.bytes -= sizeOf(waiting.notice);
      end(waiting, true);
    }
    this.#schedule(node, queue);
  }

  #createRequest({ waiting, routes }: NodeQueue): NoticesRequest {
    if (routes.size > 0) routes.clear();
    const notices: Notice[] = [];
    let size = 0;
    for (const { notice } of waiting) {
      notices.push(notice);
      size += sizeOf(notice);
      if (size >= requestBytes) break;
    }
    this.#number += 1;
    return { kind: 'notices', source: this.#deps.source, number: this.#number, notices };
  }
}

/** Puts a route in the place of an earlier one of its slot. Returns false if none is waiting. */
function replaceRoute(queue: NodeQueue, notice: Notice & { kind: 'route' }, onEnd: OnEnd | undefined): boolean {
  const earlier = queue.routes.get(notice.route.slot);
  if (earlier?.notice.kind !== 'route' || earlier.notice.route.stamp > notice.route.stamp) return false;
  queue.bytes -= sizeOf(earlier.notice);
  earlier.notice = notice;
  if (onEnd !== undefined) (earlier.laterOnEnds ??= []).push(onEnd);
  return true;
}

function end({ onEnd, laterOnEnds }: WaitingNotice, hasArrived: boolean): void {
  onEnd?.(hasArrived);
  if (laterOnEnds !== undefined) for (const onLaterEnd of laterOnEnds) onLaterEnd(hasArrived);
}

const waitingBytesMax = 32 * 1024 * 1024;
