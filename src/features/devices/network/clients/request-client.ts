import { ClusterError } from '../../../../base/errors.js';
import type { TurnBudget } from '../../../../base/time/turn-budget.js';
import type {
  ClientEnd,
  DeviceClient,
  DeviceClientHandlers,
  MessageOutcome,
  TransportMessage,
} from '../../api/device.js';
import { CommandBox } from './command-box.js';
import { admitAll, type ComponentContext } from './component-context.js';
import { IdleTimer } from './idle-timer.js';

/** What a message counts in the budget of a turn, besides its payload. */
const messageBytes = 512;
/** Of all messages of a listener that wait for their turn. */
const waitingBytesMax = 33_554_432;

/** All HTTP or CoAP requests with the same credentials. Addresses and connections mean nothing, so a device may change them at any time. */
export class RequestClient implements DeviceClient {
  readonly clientId: string;
  readonly user: string | undefined;
  readonly takesOver = true;
  readonly isPooled = true;
  readonly devicesMax: number = Infinity;
  readonly box: CommandBox = new CommandBox();
  /** Of the latest request. */
  remote = '';
  allows: DeviceClient['allows'] = admitAll.allows;
  pass: DeviceClient['pass'];
  /** The credentials are checked again after this time. */
  admittedUntil = 0;
  readonly #context: ComponentContext;
  readonly #budget: TurnBudget;
  readonly #idle: IdleTimer;
  readonly #forget: () => void;
  #handlers: DeviceClientHandlers | undefined;

  constructor(context: ComponentContext, budget: TurnBudget, user: string | undefined, forget: () => void) {
    this.clientId = user ?? 'anonymous';
    this.user = user;
    this.#context = context;
    this.#budget = budget;
    this.#forget = forget;
    this.#idle = new IdleTimer(context.clock, () => this.end('silent'));
  }

  get onlineForMs(): number {
    return this.#context.settings.onlineForMs;
  }

  listen(handlers: DeviceClientHandlers): void {
    this.#handlers = handlers;
  }

  async send(message: TransportMessage): Promise<void> {
    if (this.#handlers === undefined) {
      throw new ClusterError('unavailable', `${this.clientId} sends no requests any more`);
    }
    await this.box.put(message);
    this.#context.counters.sent += 1;
  }

  withdraw(message: TransportMessage): boolean {
    return this.box.withdraw(message);
  }

  /** There is no connection to close, and other devices may have the same credentials. */
  close(end?: ClientEnd): void {
    this.admittedUntil = 0;
    // A whole fleet may share another login, and must not poll again for each device that is kicked.
    if (end === 'not-authorized' && this.user?.includes('/') === true) this.box.dismissWatchers();
  }

  onRequest(remote: string): this {
    this.remote = remote;
    this.#idle.allow(2 * this.onlineForMs + this.#context.settings.pollMs);
    return this;
  }

  onMessage(message: TransportMessage): MessageOutcome | Promise<MessageOutcome> {
    this.#context.counters.received += 1;
    const cost = messageBytes + message.payload.length;
    if (this.#budget.take(cost)) return this.#handOver(message);
    if (this.#budget.waitingCost < waitingBytesMax) return this.#budget.runLater(cost, () => this.#handOver(message));
    this.#context.reportDrop(this.remote, 'too many messages wait to be read; send them more slowly');
    return 'retry';
  }

  #handOver(message: TransportMessage): MessageOutcome | Promise<MessageOutcome> {
    return this.#handlers?.onMessage(message) ?? 'retry';
  }

  /** A device asks for the commands whose topics begin with this path. */
  onPoll(path: string): MessageOutcome {
    const outcome = /[+#]/.test(path) ? 'filter-invalid' : (this.#handlers?.onSubscribe(`${path}/#`) ?? 'retry');
    if (outcome === 'filter-invalid') return 'topic-invalid';
    return outcome === 'granted' ? 'taken' : outcome;
  }

  end(end: ClientEnd): void {
    const handlers = this.#handlers;
    this.#handlers = undefined;
    this.#idle.stop();
    this.#forget();
    if (end === 'not-authorized') this.box.dismissWatchers();
    handlers?.onClosed(end);
  }
}
