import { ClusterError } from '../../../../base/errors.ts';
import type { Unlisten } from '../../../../base/listeners.ts';
import type { TransportMessage } from '../../api/device.ts';

/** A queued command. The transport that takes it must settle it. */
export interface WaitingCommand {
  readonly message: TransportMessage;
  readonly resolve: () => void;
  readonly reject: (error: ClusterError) => void;
}

/** A device that waits for commands, with an HTTP long poll or a CoAP observation. */
export interface CommandWatcher {
  onCommand(): void;
  /** Called when a newer request watches the same path, which means that this one is probably dead. */
  onReplaced(): void;
  /** Called when the watcher's login may have been revoked. */
  onDismissed?(): void;
}

/**
 * Queues commands for HTTP and CoAP devices, which have no connection to push them on, until the device polls for them.
 * A path is the topic of a command or a prefix of it, such as `boiler/b1/command`. The gateway limits the number of
 * commands, and withdraws them when they time out.
 */
export class CommandBox {
  readonly #byPath = new Map<string, Map<TransportMessage, WaitingCommand>>();
  readonly #watchers = new Map<string, CommandWatcher>();

  /** Queues a command. Resolves when a transport has delivered it, and rejects if that fails or it is withdrawn. */
  put(message: TransportMessage): Promise<void> {
    return new Promise((resolve, reject) => {
      const command = { message, resolve, reject };
      const paths = topicAndPrefixes(message.topic);
      for (const path of paths) this.#byPath.set(path, (this.#byPath.get(path) ?? new Map()).set(message, command));
      // A watcher may take the command synchronously, so check for each path that a command is still queued.
      for (const path of paths) if (this.#byPath.has(path)) this.#watchers.get(path)?.onCommand();
    });
  }

  /** Removes and returns the oldest command at or below a path. */
  take(path: string): WaitingCommand | undefined {
    const [command] = this.#byPath.get(path)?.values() ?? [];
    if (command !== undefined) this.#remove(command.message);
    return command;
  }

  /** Removes and rejects a queued command. Returns false if a transport has already taken it. */
  withdraw(message: TransportMessage): boolean {
    const command = this.#byPath.get(message.topic)?.get(message);
    this.#remove(message);
    command?.reject(new ClusterError('unavailable', 'the device did not ask for its commands'));
    return command !== undefined;
  }

  watch(path: string, watcher: CommandWatcher): Unlisten {
    this.#watchers.get(path)?.onReplaced();
    this.#watchers.set(path, watcher);
    return () => {
      if (this.#watchers.get(path) === watcher) this.#watchers.delete(path);
    };
  }

  dismissWatchers(): void {
    for (const watcher of this.#watchers.values()) watcher.onDismissed?.();
  }

  #remove(message: TransportMessage): void {
    for (const path of topicAndPrefixes(message.topic)) {
      const commands = this.#byPath.get(path);
      commands?.delete(message);
      if (commands?.size === 0) this.#byPath.delete(path);
    }
  }
}

/** Returns the topic and all its prefixes, longest first. */
function topicAndPrefixes(topic: string): readonly string[] {
  const levels = topic.split('/');
  return levels.map((_, cut) => levels.slice(0, levels.length - cut).join('/'));
}
