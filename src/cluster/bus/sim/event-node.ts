import { sleep } from '../../../core/time/waiting.js';
import type { ClusterNode } from '../../../node/cluster-node.js';
import type { BusSubscription } from '../api.js';
import type { BusChecker, CheckedSubscription } from './bus-checker.js';
import type { GroupChecker } from './group-checker.js';

/** One life of a node in an event run, with its subscriptions. */
export class EventNode {
  readonly node: ClusterNode;
  readonly life: string;
  published = 0;
  /** Its machine is blocked until then. */
  stalledUntilMs = 0;
  /** Requests and confirmations that have not settled. */
  open = 0;
  plain: { readonly subscription: BusSubscription; readonly checked: CheckedSubscription }[] = [];
  members: { readonly subscription: BusSubscription; readonly group: GroupChecker }[] = [];

  constructor(node: ClusterNode) {
    this.node = node;
    this.life = `${node.name}@${node.epoch}`;
  }

  /** Waits on the clock of this process. It never continues if the process was killed. */
  pause(ms: number): Promise<void> {
    const { clock } = this.node.parts;
    return sleep(clock, ms);
  }
}

/** What nodes reported about events that will not arrive, or may not. */
export class LossLog {
  unknown = 0;
  unsent = 0;
  refused = 0;
  readonly #checker: BusChecker;
  readonly #told = new Map<string, number>();

  constructor(checker: BusChecker) {
    this.#checker = checker;
  }

  /** Events of a life that were reported as lost or unknown, for any receiver. */
  toldOf(life: string): number {
    return this.#told.get(life) ?? 0;
  }

  /** Listens to one node, as its program would. */
  watch({ node, life }: EventNode): void {
    node.bus.onUndelivered(({ kind, node: peer, count }) => {
      if (kind === 'unknown') this.unknown += count;
      else if (kind === 'unsent') this.unsent += count;
      else this.refused += count;
      this.#told.set(life, this.toldOf(life) + count);
      this.#checker.senderLost(life, peer, count);
    });
  }
}
