import type { CancelTimer } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import { packetIdMax } from '../machine/session.ts';

interface Command {
  /** Identifies the command for `withdraw`. */
  readonly key: object;
  /** Sends the packet. Returns false if it is too large for the client. */
  readonly write: (packetId: number) => boolean;
  readonly resolve: () => void;
  readonly reject: (error: ClusterError) => void;
  cancelAckTimer?: CancelTimer | undefined;
}

/** The limits of a `CommandWindow`. */
export interface CommandLimits {
  readonly waitingMax: number;
  /** Starts a timer for the acknowledgement of a command that was just sent. */
  readonly watchAck?: () => CancelTimer;
}

const defaultLimits: CommandLimits = { waitingMax: 128 };

/**
 * Flow control for the QoS 1 commands that the device gateway sends to one MQTT client, such as an order to switch a
 * device on. At most `sentMax()` commands are unacknowledged at a time, and further ones wait in a queue. They are not
 * part of the client's session, because a command must not arrive after its caller has stopped waiting.
 */
export class CommandWindow {
  readonly #sentMax: () => number;
  readonly #sent = new Map<number, Command>();
  readonly #waiting: Command[] = [];
  readonly #limits: CommandLimits;

  constructor(sentMax: () => number, limits: CommandLimits = defaultLimits) {
    this.#limits = limits;
    this.#sentMax = sentMax;
  }

  get size(): number {
    return this.#sent.size + this.#waiting.length;
  }

  /** Resolves when the client has acknowledged the command. */
  send(key: object, write: Command['write']): Promise<void> {
    if (this.#waiting.length >= this.#limits.waitingMax) {
      return Promise.reject(new ClusterError('overloaded', 'the client does not acknowledge its commands'));
    }
    return new Promise((resolve, reject) => {
      this.#waiting.push({ key, write, resolve, reject });
      this.proceed();
    });
  }

  /** Removes a command that was not sent yet. Returns false if there is none with this key. */
  withdraw(key: object): boolean {
    const index = this.#waiting.findIndex((command) => command.key === key);
    if (index < 0) return false;
    this.#waiting
      .splice(index, 1)[0]
      ?.reject(new ClusterError('unavailable', 'the command was not sent, because the client had too many in flight'));
    return true;
  }

  onPuback(packetId: number, code: number): void {
    const command = this.#sent.get(packetId);
    this.#sent.delete(packetId);
    command?.cancelAckTimer?.();
    if (code < 0x80) command?.resolve();
    else command?.reject(new ClusterError('rejected', `the client refused the command with 0x${code.toString(16)}`));
    this.proceed();
  }

  /** Rejects all commands. Called when the connection has ended. */
  end(): void {
    for (const { reject, cancelAckTimer } of this.#sent.values()) {
      cancelAckTimer?.();
      reject(new ClusterError('link-lost', 'the client left before it acknowledged'));
    }
    for (const { reject } of this.#waiting) {
      reject(new ClusterError('unavailable', 'the client left before the command was sent'));
    }
  }

  /** Sends the commands that the client has capacity for. */
  proceed(): void {
    while (this.#sent.size < Math.min(this.#sentMax(), idMax - packetIdMax)) {
      const command = this.#waiting.shift();
      if (command === undefined) return;
      let packetId = packetIdMax + 1;
      while (this.#sent.has(packetId)) packetId += 1;
      if (command.write(packetId)) {
        command.cancelAckTimer = this.#limits.watchAck?.();
        this.#sent.set(packetId, command);
      } else command.reject(commandTooLarge());
    }
  }
}

const idMax = 0xffff;

/** The error for a command that exceeds the client's maximum packet size. */
export function commandTooLarge(): ClusterError {
  return new ClusterError('too-large', 'the command is larger than the client accepts');
}
