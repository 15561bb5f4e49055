import type { ReasonPacket } from '../../io/mqtt/machine/packets.ts';
import { codes } from '../../io/mqtt/machine/reason-codes.ts';
import { writeReason } from '../../io/mqtt/machine/write-packet.ts';
import type { BrokerAuthStep } from './access.ts';
import type { Verdict } from './access/admitted.ts';

/** The result of an exchange, with the final authentication data for the client. */
type Outcome = Verdict & { readonly data?: Uint8Array };

/** Gets the next step of an exchange from the application. Never rejects. */
export type NextAuthStep = (
  data: Uint8Array | undefined,
) => Promise<Extract<BrokerAuthStep, { readonly kind: 'continue' }> | Outcome>;

export interface AuthExchangeDeps {
  readonly method: string;
  readonly nextStep: NextAuthStep;
  readonly send: (packet: Uint8Array) => void;
  /** Called when the client has been admitted or refused. */
  readonly onEnd: (outcome: Outcome) => void;
}

/**
 * One exchange of enhanced authentication: AUTH packets go back and forth until the application has decided (MQTT 5,
 * 4.12).
 */
export class AuthExchange {
  readonly #deps: AuthExchangeDeps;
  /** `waiting` for the client's next AUTH, `asking` the application for the next step, or `over`. */
  #state: 'asking' | 'waiting' | 'over' = 'waiting';

  constructor(deps: AuthExchangeDeps) {
    this.#deps = deps;
  }

  /** Whether the application has decided. */
  get isOver(): boolean {
    return this.#state === 'over';
  }

  /** Starts the exchange with the data of a CONNECT, or of an AUTH that requests re-authentication. */
  async begin(data: Uint8Array | undefined): Promise<void> {
    await this.#step(data);
  }

  /** Handles the client's next AUTH. Returns false if the packet does not continue this exchange. */
  onAuth({ code, properties }: ReasonPacket): boolean {
    const { method } = this.#deps;
    const isExpected = this.#state === 'waiting' && code === codes.continueAuthentication;
    if (!isExpected || properties.authMethod !== method) return false;
    void this.#step(properties.authData);
    return true;
  }

  async #step(data: Uint8Array | undefined): Promise<void> {
    const { method, nextStep, send, onEnd } = this.#deps;
    this.#state = 'asking';
    const step = await nextStep(data);
    if (step.kind !== 'continue') {
      this.#state = 'over';
      onEnd(step);
      return;
    }
    this.#state = 'waiting';
    send(writeReason('auth', codes.continueAuthentication, { authMethod: method, authData: step.data }));
  }
}
