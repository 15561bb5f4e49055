import type { ReasonPacket } from '../../io/mqtt/machine/packets.js';
import { codes } from '../../io/mqtt/machine/reason-codes.js';
import { writeReason } from '../../io/mqtt/machine/write-packet.js';
import type { BrokerAuthStep } from './access.js';
import type { Verdict } from './access/admitted.js';

/** The end of an exchange, with the last data for the client. */
type Outcome = Verdict & { readonly data?: Uint8Array };

/** Asks the program for the next step of an exchange. It never rejects. */
export type AskStep = (
  data: Uint8Array | undefined,
) => Promise<Extract<BrokerAuthStep, { readonly kind: 'continue' }> | Outcome>;

/** What an exchange needs. */
export interface AuthExchangeDeps {
  readonly method: string;
  readonly ask: AskStep;
  readonly send: (packet: Uint8Array) => void;
  /** The exchange is over: the client is admitted or refused. */
  readonly onEnd: (outcome: Outcome) => void;
}

/** One exchange of enhanced authentication: AUTH packets go back and forth until the program has decided (MQTT 5, 4.12). */
export class AuthExchange {
  readonly #deps: AuthExchangeDeps;
  #state: 'asking' | 'waiting' | 'over' = 'waiting';

  constructor(deps: AuthExchangeDeps) {
    this.#deps = deps;
  }

  /** Whether the program has decided. */
  get isOver(): boolean {
    return this.#state === 'over';
  }

  /** Gives the data of CONNECT, or of an AUTH that begins a new exchange, to the program. */
  async begin(data: Uint8Array | undefined): Promise<void> {
    await this.#ask(data);
  }

  /** Takes the client's next AUTH. Returns false if it breaks a rule. */
  onAuth({ code, properties }: ReasonPacket): boolean {
    const { method } = this.#deps;
    const isNext = this.#state === 'waiting' && code === codes.continueAuthentication;
    if (!isNext || properties.authMethod !== method) return false;
    void this.#ask(properties.authData);
    return true;
  }

  async #ask(data: Uint8Array | undefined): Promise<void> {
    const { method, ask, send, onEnd } = this.#deps;
    this.#state = 'asking';
    const step = await ask(data);
    if (step.kind !== 'continue') {
      this.#state = 'over';
      onEnd(step);
      return;
    }
    this.#state = 'waiting';
    send(writeReason('auth', codes.continueAuthentication, { authMethod: method, authData: step.data }));
  }
}
