import type { Unlisten } from '../../../base/listeners.js';
import { logName } from '../definition.js';
import type { LocalStreamsParts } from '../stream-context.js';

type LostDefinitionsParts = Pick<LocalStreamsParts, 'self' | 'store' | 'logs' | 'directory' | 'concerns' | 'logger'>;

/** The streams whose records are here, while a damaged state store has lost their rows. Other nodes must not take them for removed. */
export class LostDefinitions {
  readonly #parts: LostDefinitionsParts;
  /** What clears the warning of each. */
  readonly #streams = new Map<string, () => void>();
  #unlisten: Unlisten | undefined;

  constructor(parts: LostDefinitionsParts) {
    this.#parts = parts;
  }

  /** Looks for logs that no stream of this node uses. Each counts until its stream has a leader. */
  async find(isUsed: (stream: string) => boolean): Promise<void> {
    const { self, store, logs, directory } = this.#parts;
    // In an intact store, such a log is the rest of a removal.
    if (store.damageId === undefined) return;
    const prefix = logName('');
    for (const log of await logs.list()) {
      const name = log.slice(prefix.length);
      if (!log.startsWith(prefix) || isUsed(name)) continue;
      const place = directory.find(name);
      if (place === undefined || (place.home === self && place.term === undefined)) this.#add(name);
    }
    if (this.#streams.size > 0) this.#unlisten = directory.listen((name) => this.#check(name));
  }

  has(name: string): boolean {
    return this.#streams.has(name);
  }

  stop(): void {
    this.#unlisten?.();
  }

  #add(name: string): void {
    const { directory, concerns, logger } = this.#parts;
    // `define` makes no stream that this node remembers.
    directory.forgetLeader(name);
    logger.error('the records of a stream are here, but its definition is lost', { stream: name });
    const clear = concerns.raise({
      kind: 'stopped',
      subject: `stream ${name}`,
      message: 'This node has the records of the stream, but its damaged state has lost the definition.',
      remedy: 'Define the stream again on this node. It then has its records, and can also be removed.',
    });
    this.#streams.set(name, clear);
  }

  #check(name: string): void {
    if (this.#parts.directory.find(name)?.present !== true) return;
    this.#streams.get(name)?.();
    this.#streams.delete(name);
  }
}
