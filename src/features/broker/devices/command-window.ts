import { ClusterError } from '../../../base/errors.js';
import { packetIdMax } from '../machine/session.js';

interface Command {
  /** Identifies the command for `withdraw`. */
  readonly key: object;
  /** Sends the packet. Returns false if it is too large for the client. */
  readonly write: (packetId: number) => boolean;
  readonly resolve: () => void;
  readonly reject: (error: ClusterError) => void;
}

/** The QoS 1 commands on their way to one client. They are not part of its session: a command must not arrive after its caller has given up. */
export class CommandWindow {
  readonly #sentMax: () => number;
  readonly #sent = new Map<number, Command>();
  readonly #waiting: Command[] = [];

  constructor(sentMax: () => number) {
    this.#sentMax = sentMax;
  }

  get size(): number {
    return this.#sent.size + this.#waiting.length;
  }

  /** Resolves when the client has acknowledged the command. */
  send(key: object, write: Command['write']): Promise<void> {
    if (this.#waiting.length >= waitingMax) {
      return Promise.reject(new ClusterError('overloaded', 'the client does not acknowledge its commands'));
    }
    return new Promise((resolve, reject) => {
      this.#waiting.push({ key, write, resolve, reject });
      this.proceed();
    });
  }

  /** Removes a command that was not sent yet. Says whether there was one. */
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
    if (code < 0x80) command?.resolve();
    else command?.reject(new ClusterError('rejected', `the client refused the command with 0x${code.toString(16)}`));
    this.proceed();
  }

  /** The connection has ended. */
  end(): void {
    for (const { reject } of this.#sent.values()) {
      reject(new ClusterError('link-lost', 'the client left before it acknowledged'));
    }
    for (const { reject } of this.#waiting) {
      reject(new ClusterError('unavailable', 'the client left before the command was sent'));
    }
  }

  /** Sends the commands that the client has capacity for. */
  proceed(): void {
    while (this.#sent.size < Math.min(this.#sentMax(), 0xffff - packetIdMax)) {
      const command = this.#waiting.shift();
      if (command === undefined) return;
      let packetId = packetIdMax + 1;
      while (this.#sent.has(packetId)) packetId += 1;
      if (command.write(packetId)) this.#sent.set(packetId, command);
      else command.reject(commandTooLarge());
    }
  }
}

const waitingMax = 128;

/** The error for a command above the packet size of its client. */
export function commandTooLarge(): ClusterError {
  return new ClusterError('too-large', 'the command is larger than the client accepts');
}
