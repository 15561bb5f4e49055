import { after, type Clock } from '../../../core/clock.js';
import { retryDelayMs } from '../../../core/time/backoff.js';
import { codes } from '../../../io/mqtt/machine/reason-codes.js';
import type { BrokerPeers } from './broker-peers.js';
import { answerToCode } from './slot-outbox.js';

/** What the waits need. */
export interface WillWaitsDeps {
  readonly clock: Clock;
  readonly peers: BrokerPeers;
  readonly findOwner: (clientId: string) => string | undefined;
  /** True if this node owns the client id, and its earlier connections have ended with all their effects. */
  readonly hasEndedHere: (clientId: string) => boolean;
}

interface Wait {
  readonly clientId: string;
  readonly deadlineAt: number;
  pauses: number;
  onEnd: (() => void) | undefined;
}

/**
 * Lets a new connection wait until the earlier one of its client id is closed and its will is published (MQTT 5, 3.1.4). It asks the owner of the slot again and again.
 * The owner cannot hold back its answer to `open` instead: the commands of the will may stand in line behind that request.
 */
export class WillWaits {
  readonly #deps: WillWaitsDeps;
  readonly #due: Wait[] = [];

  constructor(deps: WillWaitsDeps) {
    this.#deps = deps;
  }

  /** Calls `onEnd` once: when the will is published, after `willMsMax`, or when the returned function is called. Returns `undefined` if it has called it already. */
  wait(clientId: string, onEnd: () => void): (() => void) | undefined {
    const { clock, hasEndedHere } = this.#deps;
    if (hasEndedHere(clientId)) {
      onEnd();
      return undefined;
    }
    const wait = { clientId, deadlineAt: clock.now() + willMsMax, pauses: 0, onEnd };
    this.#plan(wait);
    return () => end(wait);
  }

  #plan(wait: Wait): void {
    if (wait.onEnd !== undefined && this.#due.push(wait) === 1) this.#deps.clock.afterTurn(() => this.#flush());
  }

  #flush(): void {
    const byOwner = new Map<string, Wait[]>();
    for (const wait of this.#due.splice(0)) {
      const owner = this.#deps.findOwner(wait.clientId);
      if (owner === undefined) this.#pause(wait);
      else if (byOwner.get(owner)?.push(wait) === undefined) byOwner.set(owner, [wait]);
    }
    for (const [owner, waits] of byOwner) void this.#ask(owner, waits);
  }

  async #ask(owner: string, waits: readonly Wait[]): Promise<void> {
    const reply = await this.#deps.peers.ask(owner, {
      kind: 'wills',
      clientIds: waits.map(({ clientId }) => clientId),
    });
    for (const [at, wait] of waits.entries()) {
      const answer = reply?.answers[at];
      if (reply === undefined || (answer !== undefined && answerToCode(answer) === codes.busy)) this.#pause(wait);
      else end(wait);
    }
  }

  #pause(wait: Wait): void {
    const { clock } = this.#deps;
    if (clock.now() >= wait.deadlineAt) end(wait);
    if (wait.onEnd === undefined) return;
    clock.setTimer(after(clock.now(), retryDelayMs(backoff, wait.pauses)), () => this.#plan(wait));
    wait.pauses += 1;
  }
}

function end(wait: Wait): void {
  const { onEnd } = wait;
  wait.onEnd = undefined;
  onEnd?.();
}

/** The longest time that a will holds back the next connection. It is longer than the others need to replace a silent node. */
export const willMsMax = 30_000;

const backoff = { backoffMs: 1, backoffMaxMs: 100 };
