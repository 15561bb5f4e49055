import { ClusterError } from '../../../../base/errors.ts';
import type { TurnBudget } from '../../../../base/time/turn-budget.ts';
import type {
  DisconnectReason,
  DeviceClient,
  DeviceClientHandlers,
  MessageOutcome,
  TransportMessage,
} from '../../api/device.ts';
import { CommandBox } from './command-box.ts';
import { admitAll, type ComponentContext } from './component-context.ts';
import { IdleTimer } from './idle-timer.ts';

/** Fixed cost of a message in the budget of an event loop turn, in addition to its payload. */
const messageOverheadBytes = 512;
/** Max total cost of the messages of one listener that wait for a later turn of the event loop. */
const waitingBytesMax = 33_554_432;

/**
 * Presents all HTTP or CoAP requests with the same credentials to the gateway as one long-lived client, because the
 * gateway expects something like a connection. It is not tied to an address or a connection, so a device may change
 * them at any time. Commands wait in `commandQueue` until the device polls for them.
 */
export class RequestClient implements DeviceClient {
  readonly clientId: string;
  readonly user: string | undefined;
  /** There are no subscriptions, so a device's commands go to the client of its latest message. */
  readonly takesOver = true;
  /** The client may stand for unrelated devices, so it cannot log in as one of them. */
  readonly isPooled = true;
  readonly devicesMax: number = Infinity;
  readonly commandQueue: CommandBox = new CommandBox();
  /** The address of the latest request. */
  remote = '';
  allows: DeviceClient['allows'] = admitAll.allows;
  /** Details of the login, such as its expiry. */
  pass: DeviceClient['pass'];
  /** The credentials are checked again after this time. */
  admittedUntil = 0;
  readonly #context: ComponentContext;
  /** Limits how many message bytes the whole listener decodes in one turn of the event loop. */
  readonly #budget: TurnBudget;
  readonly #idle: IdleTimer;
  /** Removes this client from the listener's table. */
  readonly #unregister: () => void;
  #handlers: DeviceClientHandlers | undefined;

  constructor(context: ComponentContext, budget: TurnBudget, user: string | undefined, unregister: () => void) {
    this.clientId = user ?? 'anonymous';
    this.user = user;
    this.#context = context;
    this.#budget = budget;
    this.#unregister = unregister;
    this.#idle = new IdleTimer(context.clock, () => this.reason('silent'));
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
    await this.commandQueue.put(message);
    this.#context.counters.sent += 1;
  }

  withdraw(message: TransportMessage): boolean {
    return this.commandQueue.withdraw(message);
  }

  /**
   * Called by the gateway to disconnect a device. There is no connection to close, and other devices may share this
   * client, so it stays open. Its next request must pass the `authenticate` hook again.
   */
  close(reason?: DisconnectReason): void {
    this.admittedUntil = 0;
    // End the long polls only if the login belongs to one device (`product/id`). A whole fleet may share any other
    // login, and must not have to poll again whenever the cluster disconnects one of its devices.
    if (reason === 'not-authorized' && this.user?.includes('/') === true) this.commandQueue.dismissWatchers();
  }

  /**
   * Records a request, and restarts the idle timeout. Ending the client takes its devices offline, so the timeout is
   * longer than the time for which a message keeps a device online, plus one long poll.
   */
  onRequest(remote: string): this {
    this.remote = remote;
    this.#idle.reset(2 * this.onlineForMs + this.#context.settings.pollMs);
    return this;
  }

  onMessage(message: TransportMessage): MessageOutcome | Promise<MessageOutcome> {
    this.#context.counters.received += 1;
    const cost = messageOverheadBytes + message.payload.length;
    if (this.#budget.take(cost)) return this.#deliver(message);
    if (this.#budget.waitingCost < waitingBytesMax) return this.#budget.runLater(cost, () => this.#deliver(message));
    this.#context.reportDrop(this.remote, 'too many messages wait to be read; send them more slowly');
    return 'retry';
  }

  #deliver(message: TransportMessage): MessageOutcome | Promise<MessageOutcome> {
    return this.#handlers?.onMessage(message) ?? 'retry';
  }

  /** Handles a device's poll for the commands whose topics begin with `path`. */
  onPoll(path: string): MessageOutcome {
    const outcome = /[+#]/.test(path) ? 'filter-invalid' : (this.#handlers?.onSubscribe(`${path}/#`) ?? 'retry');
    if (outcome === 'filter-invalid') return 'topic-invalid';
    return outcome === 'granted' ? 'taken' : outcome;
  }

  /** Ends the client for good: removes it from the listener and notifies the gateway. `close` does neither. */
  reason(end: DisconnectReason): void {
    const handlers = this.#handlers;
    this.#handlers = undefined;
    this.#idle.stop();
    this.#unregister();
    if (end === 'not-authorized') this.commandQueue.dismissWatchers();
    handlers?.onClosed(end);
  }
}
