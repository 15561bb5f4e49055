import { after, type CancelTimer, type Clock } from '../../../base/clock.ts';
import type { Logger } from '../../../base/logger.ts';
import { bytesToText, textToBytes } from '../../../base/text.ts';
import type { Files } from '../files.ts';
import type { Log } from '../log.ts';
import { readWindow } from '../read-window.ts';
import type { StateStore } from '../state-store.ts';

export interface LengthMarkDeps {
  readonly files: Files;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly log: Log;
  readonly state: StateStore;
}

const markFile = 'state-end';
const markEveryMs = 30_000;

/**
 * Reads a sequence that the state log is known to have reached, or 0 if unknown. The mark file is not synced, so after
 * a power failure it may contain anything.
 */
export async function readLengthMark(files: Files): Promise<number> {
  if (!(await files.list('')).some(({ name }) => name === markFile)) return 0;
  const file = await files.open(markFile, 'read');
  try {
    const bytes = await readWindow(file, 0, 32);
    const text = bytes.every((byte) => byte < 0x80) ? bytesToText(bytes) : '';
    return /^\d{1,15}\n$/.test(text) ? Number(text) : 0;
  } finally {
    await file.close();
  }
}

/**
 * Periodically records the end sequence of the state log, which persists the node's `StateStore`, in a separate file
 * (the mark). By itself, a log cannot detect that its last file is missing or was truncated between two batches. If the
 * log ends before the mark at the next start, the store reports the loss.
 */
export class LengthMark {
  readonly #deps: LengthMarkDeps;
  #markedSequence: number;
  #pendingWrite: Promise<void> = Promise.resolve();
  #cancelTimer: CancelTimer | undefined;

  /** `marked` is the result of `readLengthMark`. */
  constructor(deps: LengthMarkDeps, marked: number) {
    this.#deps = deps;
    this.#markedSequence = marked;
    this.#markLater();
  }

  /**
   * Updates the mark. Never rejects, because an old mark is still a valid lower bound. It flushes the store first,
   * which also retries changes that a full disk has rejected.
   */
  mark(): Promise<void> {
    this.#pendingWrite = this.#pendingWrite
      .then(() => this.#write())
      .catch((cause: unknown) => this.#deps.logger.debug('the length of the state log was not noted', { cause }));
    return this.#pendingWrite;
  }

  /** Stops the timer and writes a final mark. */
  stop(): Promise<void> {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    return this.mark();
  }

  #markLater(): void {
    const { clock } = this.#deps;
    this.#cancelTimer = clock.setTimer(after(clock.now(), markEveryMs), () => {
      // `stop` clears `#cancelTimer`, so no new timer is set after it.
      void this.mark().then(() => this.#cancelTimer && this.#markLater());
    });
  }

  async #write(): Promise<void> {
    const { files, log, state } = this.#deps;
    // Flush the store before overwriting the mark. If the log lost records, the old mark is the only evidence of that
    // until the store's own record of the corruption is on disk.
    await state.stored();
    const { end } = log;
    // An empty log ends at 1, and needs no mark.
    if (end === Math.max(1, this.#markedSequence)) return;
    const draft = `${markFile}.new`;
    await files.remove(draft);
    const file = await files.open(draft, 'create');
    try {
      await file.write([textToBytes(`${end}\n`)], 0);
    } finally {
      await file.close();
    }
    await files.rename(draft, markFile);
    this.#markedSequence = end;
  }
}
