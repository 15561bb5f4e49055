import { ClusterError } from '../../../../base/errors.ts';
import type { Unlisten } from '../../../../base/listeners.ts';
import type { CommandBox, CommandWatcher, WaitingCommand } from '../clients/command-box.ts';
import type { ComponentContext } from '../clients/component-context.ts';
import { IdleTimer } from '../clients/idle-timer.ts';
import { transferPauseMs } from './block-transfers.ts';
import type { Confirmation } from './coap-endpoint.ts';

export interface ObserverDeps {
  /** The queue in which commands wait for their devices. */
  readonly commandQueue: CommandBox;
  /** The observed path. It selects the commands whose topic begins with it. */
  readonly path: string;
  /**
   * Sends a command as a notification, and resolves with the device's reaction. A large command is split into blocks,
   * which the device must fetch. `onFetched` is called when the last or only block is sent.
   */
  readonly notify: (command: WaitingCommand, onFetched: () => void) => Promise<Confirmation>;
  readonly onEnd: () => void;
}

/**
 * Pushes commands to a CoAP device that observes its command path (RFC 7641), each as one notification. Commands are
 * sent one at a time, because a client drops a notification that a newer one has overtaken.
 */
export class CoapObserver implements CommandWatcher {
  readonly #context: ComponentContext;
  readonly #deps: ObserverDeps;
  readonly #idle: IdleTimer;
  readonly #unwatch: Unlisten;
  /** True while a notification or the response to the registration is in progress. */
  #isBusy = true;
  #isEnded = false;

  constructor(context: ComponentContext, deps: ObserverDeps) {
    this.#context = context;
    this.#deps = deps;
    this.#idle = new IdleTimer(context.clock, () => this.end());
    this.#idle.reset(2 * context.settings.onlineForMs);
    this.#unwatch = deps.commandQueue.watch(deps.path, this);
    this.#proceedLater();
  }

  onCommand(): void {
    const command = this.#isBusy || this.#isEnded ? undefined : this.#deps.commandQueue.take(this.#deps.path);
    if (command !== undefined) void this.#send(command);
  }

  onReplaced(): void {
    this.end();
  }

  end(): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.#idle.stop();
    this.#unwatch();
    this.#deps.onEnd();
  }

  async #send(command: WaitingCommand): Promise<void> {
    this.#isBusy = true;
    this.#idle.reset(transferPauseMs);
    let stepsLeft = 2;
    // A command is delivered after two steps, which can come in either order: the device acknowledges the notification,
    // and it fetches the last block.
    const completeStep = (): void => {
      stepsLeft -= 1;
      if (stepsLeft > 0) return;
      command.resolve();
      this.#idle.reset(2 * this.#context.settings.onlineForMs);
      this.#proceedLater();
    };
    const confirmation = await this.#deps.notify(command, completeStep);
    if (confirmation === 'acknowledged') {
      completeStep();
      return;
    }
    this.end();
    command.reject(
      confirmation === 'reset'
        ? new ClusterError('unavailable', 'the device does not observe its commands any more')
        : new ClusterError('link-lost', 'the device did not acknowledge the command'),
    );
  }

  /** Defers the next notification, so that the response in progress is sent first. */
  #proceedLater(): void {
    this.#context.clock.afterTurn(() => {
      this.#isBusy = false;
      this.onCommand();
    });
  }
}
