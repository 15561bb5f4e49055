import type { Unlisten } from '../../../base/listeners.ts';
import { logName } from '../definition.ts';
import type { LocalStreamsParts } from '../stream-context.ts';

type LostDefinitionsParts = Pick<LocalStreamsParts, 'self' | 'store' | 'logs' | 'directory' | 'concerns' | 'logger'>;

/**
 * Tracks streams whose log files are on this node, but whose definitions a corrupt state store has lost. Such a stream
 * cannot be opened, so a warning advises the operator to define it again. Until then, other nodes must not treat it as
 * removed.
 */
export class LostDefinitions {
  readonly #parts: LostDefinitionsParts;
  /** For each such stream, the function that clears its warning. */
  readonly #clearWarnings = new Map<string, () => void>();
  #unlisten: Unlisten | undefined;

  constructor(parts: LostDefinitionsParts) {
    this.#parts = parts;
  }

  /** Searches for logs that no stream of this node uses. Each is tracked until its stream has a leader. */
  async find(isUsed: (stream: string) => boolean): Promise<void> {
    const { self, store, logs, directory } = this.#parts;
    // If the store was never corrupt (it has no `damageId`), such a log is a leftover of a removal.
    if (store.damageId === undefined) return;
    const prefix = logName('');
    for (const log of await logs.list()) {
      const name = log.slice(prefix.length);
      if (!log.startsWith(prefix) || isUsed(name)) continue;
      const location = directory.find(name);
      // The log is ours unless the directory shows that another node leads the stream (`home`), or that it is
      // replicated (it has a `term`).
      if (location === undefined || (location.home === self && location.term === undefined)) this.#add(name);
    }
    if (this.#clearWarnings.size > 0) this.#unlisten = directory.listen((name) => this.#untrackIfLed(name));
  }

  has(name: string): boolean {
    return this.#clearWarnings.has(name);
  }

  stop(): void {
    this.#unlisten?.();
  }

  #add(name: string): void {
    const { directory, concerns, logger } = this.#parts;
    // `define` would not create a stream for which the directory still has a leader, so remove that entry.
    directory.forgetLeader(name);
    logger.error('the records of a stream are here, but its definition is lost', { stream: name });
    const clear = concerns.raise({
      kind: 'stopped',
      subject: `stream ${name}`,
      message: 'This node has the records of the stream, but its damaged state has lost the definition.',
      remedy: 'Define the stream again on this node. It then has its records, and can also be removed.',
    });
    this.#clearWarnings.set(name, clear);
  }

  #untrackIfLed(name: string): void {
    if (this.#parts.directory.find(name)?.present !== true) return;
    this.#clearWarnings.get(name)?.();
    this.#clearWarnings.delete(name);
  }
}
