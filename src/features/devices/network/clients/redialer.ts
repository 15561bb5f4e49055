import { type Address, addressToText } from '../../../../base/address.js';
import { after, type CancelTimer } from '../../../../base/clock.js';
import { errorText } from '../../../../base/errors.js';
import { type Backoff, retryDelayMs } from '../../../../base/time/backoff.js';
import type { Connection, Connections } from '../../../../io/transport/connections.js';
import type { ClientEnd, NetworkComponent } from '../../api/device.js';
import type { Accept, ComponentContext } from './component-context.js';

/** Speaks on a new connection. It calls `onEnd` once, with the reason, when the connection is over. */
export type Converse = (connection: Connection, accept: Accept, onEnd: (why: string) => void) => Conversation;

/** What runs on one connection. */
export interface Conversation {
  close(end: ClientEnd): void;
}

/** Where a component connects to, and what it does there. */
export interface DialTarget {
  readonly kind: string;
  readonly address: Address;
  readonly connections: Pick<Connections, 'dial'>;
  readonly converse: Converse;
}

/** A component that keeps one outgoing connection, with exponential backoff after failures. While it is paused it has none. */
export class Redialer implements NetworkComponent {
  readonly kind: string;
  readonly local: Address;
  readonly #context: ComponentContext;
  readonly #target: DialTarget;
  #accept: Accept | undefined;
  #conversation: Conversation | undefined;
  #cancelPause: CancelTimer | undefined;
  #isDialing = false;
  #pauses = 0;

  constructor(context: ComponentContext, target: DialTarget) {
    this.kind = target.kind;
    this.local = target.address;
    this.#context = context;
    this.#target = target;
    context.changes.add(() => this.#refresh());
  }

  /** A device that is switched off is no fault of the node, so this does not wait for the connection. */
  async start(accept: Accept): Promise<void> {
    this.#accept = accept;
    this.#refresh();
  }

  async stop(): Promise<void> {
    this.#accept = undefined;
    this.#refresh();
  }

  stats(): Readonly<Record<string, number>> {
    return { ...this.#context.counters, connections: this.#conversation === undefined ? 0 : 1 };
  }

  #isWanted(): boolean {
    return this.#accept !== undefined && !this.#context.settings.paused;
  }

  #refresh(): void {
    this.#cancelPause?.();
    if (!this.#isWanted()) this.#conversation?.close('stopping');
    else if (!this.#isDialing && this.#conversation === undefined) void this.#dial();
  }

  async #dial(): Promise<void> {
    const { connections, address, converse } = this.#target;
    const { clock, settings } = this.#context;
    this.#isDialing = true;
    const connection = await connections.dial(address, { timeoutMs: settings.connectTimeoutMs }).catch(errorText);
    this.#isDialing = false;
    if (typeof connection === 'string') return this.#retry(connection);
    if (this.#accept === undefined || !this.#isWanted()) return connection.destroy();
    const since = clock.now();
    this.#conversation = converse(connection, this.#accept, (why) => {
      this.#conversation = undefined;
      if (clock.now() - since >= backoff.backoffMaxMs) this.#pauses = 0;
      this.#retry(why);
    });
  }

  #retry(why: string): void {
    if (!this.#isWanted()) return;
    const { clock, random } = this.#context;
    this.#context.report('dialsFailed', addressToText(this.local), why);
    const pauseMs = retryDelayMs(backoff, this.#pauses, random);
    this.#pauses += 1;
    this.#cancelPause = clock.setTimer(after(clock.now(), pauseMs), () => this.#refresh());
  }
}

const backoff: Backoff = { backoffMs: 500, backoffMaxMs: 30_000 };
