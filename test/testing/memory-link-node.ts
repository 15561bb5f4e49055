import { assert } from '../../src/base/assert.ts';
import { after, type Clock } from '../../src/base/clock.ts';
import { emptyBytes } from '../../src/base/bytes.ts';
import type { NodeId } from '../../src/base/ids.ts';
import { Listeners, type Unlisten } from '../../src/base/listeners.ts';
import type {
  ExchangeRequest,
  Link,
  LinkEndReason,
  LinkEvent,
  LinkRole,
  Links,
  StreamAcceptor,
  StreamKind,
} from '../../src/cluster/link/api.ts';
import type { MemoryLinkOwner, MemoryLink } from './memory-link.ts';
import { MemoryMembership } from './memory-membership.ts';

/** The part of `MemoryLinks` that a node uses. */
export interface MemoryLinkHub {
  findByAddress(address: string): MemoryLinkNode | undefined;
  /** Creates a temporary link for a single `exchange`. The listeners are not notified of it. */
  createTemporaryLink(left: MemoryLinkNode, right: MemoryLinkNode): MemoryLink;
}

/**
 * One node's view of an in-memory network for tests, created by `MemoryLinks.add`. It implements `Links`, the interface
 * through which RPC, the bus and other modules open RSocket streams to other nodes. A link is the one connection
 * between two nodes.
 */
export class MemoryLinkNode implements Links, MemoryLinkOwner {
  readonly id: NodeId;
  readonly role: LinkRole;
  readonly address: string;
  readonly membership: MemoryMembership;
  readonly #hub: MemoryLinkHub;
  readonly #clock: Clock;
  readonly #listeners = new Listeners<LinkEvent>();
  readonly #acceptors = new Map<StreamKind, StreamAcceptor>();
  readonly #links = new Map<string, MemoryLink>();

  constructor(id: NodeId, role: LinkRole, hub: MemoryLinkHub, clock: Clock) {
    this.id = id;
    this.role = role;
    this.address = `${id.name}.memory:1`;
    this.#hub = hub;
    this.#clock = clock;
    this.membership = new MemoryMembership(id, this.address);
  }

  get self(): NodeId {
    return this.id;
  }

  get name(): string {
    return this.id.name;
  }

  links(): readonly Link[] {
    return [...this.#links.values()];
  }

  findLink(name: string): Link | undefined {
    return this.findMemoryLink(name);
  }

  findMemoryLink(name: string): MemoryLink | undefined {
    const link = this.#links.get(name);
    return link?.up === true ? link : undefined;
  }

  listen(listener: (event: LinkEvent) => void): Unlisten {
    return this.#listeners.add(listener);
  }

  serve(kind: StreamKind, accept: StreamAcceptor): Unlisten {
    assert(!this.#acceptors.has(kind), `no other acceptor for ${kind}`);
    this.#acceptors.set(kind, accept);
    return () => {
      if (this.#acceptors.get(kind) === accept) this.#acceptors.delete(kind);
    };
  }

  /**
   * Sends one request to an address, over a temporary link if there is no other. Calls `done` once, with `undefined`
   * after a failure or timeout.
   */
  exchange(request: ExchangeRequest, done: (response: Uint8Array | undefined) => void): void {
    let isPending = true;
    const finish = (response: Uint8Array | undefined): void => {
      if (!isPending) return;
      isPending = false;
      done(response);
    };
    this.#clock.setTimer(after(this.#clock.now(), request.timeoutMs), () => finish(undefined));
    const target = this.#hub.findByAddress(request.address);
    const isExpectedNode = request.name === undefined || request.name === target?.name;
    if (target === undefined || !isExpectedNode) {
      this.#clock.afterTurn(() => finish(undefined));
      return;
    }
    const link = this.findMemoryLink(target.name) ?? this.#hub.createTemporaryLink(this, target);
    const isTemporary = this.#links.get(target.name) !== link;
    const end = (response: Uint8Array | undefined): void => {
      if (isTemporary) link.close('closed');
      finish(response);
    };
    const { kind, data } = request;
    link.open(
      { kind, interaction: 'response', metadata: emptyBytes, data, credit: 1 },
      {
        onNext: (payload) => end(payload.data().slice()),
        onComplete: () => end(undefined),
        onFail: () => end(undefined),
        onCredit: () => undefined,
        onCancel: () => undefined,
      },
    );
  }

  findAcceptor(kind: StreamKind): StreamAcceptor | undefined {
    return this.#acceptors.get(kind);
  }

  /** Adds a new link, and notifies the listeners that it is up. */
  onLinkUp(link: MemoryLink): void {
    this.#links.set(link.peer.name, link);
    this.#listeners.tell({ kind: 'up', link });
  }

  onLinkDown(link: Link, reason: LinkEndReason): void {
    if (this.#links.get(link.peer.name) !== link) return;
    this.#links.delete(link.peer.name);
    this.#listeners.tell({ kind: 'down', link, reason });
  }

  /** Returns the number of open streams at this node. */
  streamCount(): number {
    let count = 0;
    for (const link of this.#links.values()) count += link.streamCount;
    return count;
  }
}
