import { after, type Clock } from '../../../base/clock.ts';
import { retryPauseMs } from '../../../base/time/retry.ts';
import { codes } from '../../../io/mqtt/machine/reason-codes.ts';
import type { BrokerPeers } from './broker-peers.ts';
import { responseToCode } from './slot-outbox.ts';

/**
 * Work that the slot of a client id finishes after it has responded to a command. The slot is the partition of the
 * cluster's sessions that contains this id, and any node may own it.
 * - `wills`: closing the previous connection and publishing its will. A new connection waits for that (MQTT 5, 3.1.4).
 * - `receipts`: publishing the client's QoS 2 messages. A PUBREC may wait for that.
 */
export type Effect = 'wills' | 'receipts';

export interface EffectWaitsDeps {
  readonly effect: Effect;
  readonly clock: Clock;
  readonly peers: BrokerPeers;
  readonly findOwner: (clientId: string) => string | undefined;
  /** True if this node owns the client id and the effect is done. */
  readonly isDoneHere: (clientId: string) => boolean;
}

interface Wait {
  readonly clientId: string;
  readonly deadlineAt: number;
  /** Number of polls that have not found the effect done, for the backoff. */
  failedPolls: number;
  /** Undefined once the wait has ended. */
  onEnd: ((isDone: boolean) => void) | undefined;
}

/**
 * Lets the node of a connection delay a CONNACK or PUBREC until an `Effect` is done, by polling the owner of the
 * client's slot.
 *
 * It would be simpler if the owner delayed its response to the client's command. But a node has only one request in
 * flight for each slot, and the effect may itself need to send commands to that slot, such as to store a retained will.
 * Those would be queued behind the delayed request, and neither could finish.
 */
export class EffectWaits {
  readonly #deps: EffectWaitsDeps;
  /** The waits to poll for after this turn of the event loop, in one request per owner. */
  readonly #due: Wait[] = [];

  constructor(deps: EffectWaitsDeps) {
    this.#deps = deps;
  }

  /**
   * Calls `onEnd` exactly once: when the effect is done, after `waitMsMax`, or when the returned function is called.
   * Returns `undefined` if it has called `onEnd` synchronously.
   */
  wait(clientId: string, onEnd: (isDone: boolean) => void): (() => void) | undefined {
    const { clock, isDoneHere } = this.#deps;
    if (isDoneHere(clientId)) {
      onEnd(true);
      return undefined;
    }
    const wait = { clientId, deadlineAt: clock.now() + waitMsMax, failedPolls: 0, onEnd };
    this.#schedule(wait);
    return () => end(wait, false);
  }

  #schedule(wait: Wait): void {
    if (wait.onEnd !== undefined && this.#due.push(wait) === 1) this.#deps.clock.afterTurn(() => this.#flush());
  }

  #flush(): void {
    const byOwner = new Map<string, Wait[]>();
    for (const wait of this.#due.splice(0)) {
      const owner = this.#deps.findOwner(wait.clientId);
      if (owner === undefined) this.#retryLater(wait);
      else if (byOwner.get(owner)?.push(wait) === undefined) byOwner.set(owner, [wait]);
    }
    for (const [owner, waits] of byOwner) void this.#poll(owner, waits);
  }

  async #poll(owner: string, waits: readonly Wait[]): Promise<void> {
    const reply = await this.#deps.peers.request(owner, {
      kind: this.#deps.effect,
      clientIds: waits.map(({ clientId }) => clientId),
    });
    for (const [at, wait] of waits.entries()) {
      const response = reply?.answers[at];
      if (response === undefined || responseToCode(response) === codes.busy) this.#retryLater(wait);
      else end(wait, true);
    }
  }

  #retryLater(wait: Wait): void {
    const { clock } = this.#deps;
    if (clock.now() >= wait.deadlineAt) end(wait, false);
    if (wait.onEnd === undefined) return;
    wait.failedPolls += 1;
    // Retries after an error are limited by a budget that protects an overloaded node. An unfinished effect is no sign
    // of overload, so no error is passed (`undefined`), and the budget is not charged.
    const pauseMs = retryPauseMs(clock, { budget: 'effects', pause: backoff }, undefined, wait.failedPolls);
    clock.setTimer(after(clock.now(), pauseMs), () => this.#schedule(wait));
  }
}

function end(wait: Wait, isDone: boolean): void {
  const { onEnd } = wait;
  wait.onEnd = undefined;
  onEnd?.(isDone);
}

/** Maximum wait for an effect. It is longer than the cluster needs to replace an unresponsive node. */
export const waitMsMax = 30_000;

const backoff = { backoffMs: 1, backoffMaxMs: 100 };
