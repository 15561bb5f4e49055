import { ClusterError } from '../../../base/errors.ts';

interface Command {
  /** Identifies the command for `withdraw`. */
  readonly key: object;
  /** Sends the packet. Returns false if it is too large for the client. */
  readonly write: (packetId: number) => boolean;
  readonly resolve: () => void;
  readonly reject: (error: ClusterError) => void;
}

/** The limits and error messages of a `CommandWindow`. */
export interface CommandWindowOptions {
  /** The lowest packet identifier that the window uses. */
  readonly firstId: number;
  /** If true, a command gets the lowest free identifier. Otherwise identifiers are assigned round robin. */
  readonly reusesIds: boolean;
  readonly waitingMax: number;
  /**
   * The error messages for a full queue, for a withdrawn command, and for sent and unsent commands when the connection
   * ends.
   */
  readonly texts: Readonly<Record<'full' | 'withdrawn' | 'unacknowledged' | 'unsent', string>>;
  readonly refusalToText: (code: number) => string;
}

/**
 * Flow control for the QoS 1 commands that the device gateway sends to one MQTT client, such as an order to switch a
 * device on. At most `sentMax()` commands are unacknowledged at a time, and further ones wait in a queue. They are not
 * part of the client's session, because a command must not arrive after its caller has stopped waiting.
 */
export class CommandWindow {
  readonly #sentMax: () => number;
  readonly #sent = new Map<number, Command>();
  readonly #waiting: Command[] = [];
  readonly #options: CommandWindowOptions;
  #lastId = idMax;

  constructor(options: CommandWindowOptions, sentMax: () => number) {
    this.#options = options;
    this.#sentMax = sentMax;
  }

  get size(): number {
    return this.#sent.size + this.#waiting.length;
  }

  /** Resolves when the client has acknowledged the command. */
  send(key: object, write: Command['write']): Promise<void> {
    if (this.#waiting.length >= this.#options.waitingMax) {
      return Promise.reject(new ClusterError('overloaded', this.#options.texts.full));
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
    this.#waiting.splice(index, 1)[0]?.reject(new ClusterError('unavailable', this.#options.texts.withdrawn));
    return true;
  }

  onPuback(packetId: number, code: number): void {
    const command = this.#sent.get(packetId);
    this.#sent.delete(packetId);
    if (code < 0x80) command?.resolve();
    else command?.reject(new ClusterError('rejected', this.#options.refusalToText(code)));
    this.proceed();
  }

  /** Rejects all commands. Called when the connection has ended. */
  end(): void {
    for (const { reject } of this.#sent.values()) {
      reject(new ClusterError('link-lost', this.#options.texts.unacknowledged));
    }
    for (const { reject } of this.#waiting) {
      reject(new ClusterError('unavailable', this.#options.texts.unsent));
    }
  }

  /** Sends the commands that the client has capacity for. */
  proceed(): void {
    while (this.#sent.size < Math.min(this.#sentMax(), idMax - this.#options.firstId + 1)) {
      const command = this.#waiting.shift();
      if (command === undefined) return;
      const packetId = this.#nextId();
      if (command.write(packetId)) this.#sent.set(packetId, command);
      else command.reject(commandTooLarge());
    }
  }

  #nextId(): number {
    const { firstId, reusesIds } = this.#options;
    if (reusesIds) this.#lastId = idMax;
    do this.#lastId = this.#lastId === idMax ? firstId : this.#lastId + 1;
    while (this.#sent.has(this.#lastId));
    return this.#lastId;
  }
}

const idMax = 0xffff;

/** The error for a command that exceeds the client's maximum packet size. */
export function commandTooLarge(): ClusterError {
  return new ClusterError('too-large', 'the command is larger than the client accepts');
}
