import { after, type CancelTimer, type Clock } from '../../../base/clock.js';
import type { Logger } from '../../../base/logger.js';
import { bytesToText, textToBytes } from '../../../base/text.js';
import type { Files } from '../files.js';
import type { Log } from '../log.js';
import { readWindow } from '../read-window.js';
import type { StateStore } from '../state-store.js';

/** What the writer of the mark works with. */
export interface LengthMarkParts {
  readonly files: Files;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly log: Log;
  readonly state: StateStore;
}

const markFile = 'state-end';
const markEveryMs = 30_000;

/** A sequence that the state log has reached; 0 if it is not known. A mark is not synced, so a power failure may have left any bytes. */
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

/** A log cannot know that its last file is missing, or ends early between two batches. This notes its length beside it from time to time. */
export class LengthMark {
  readonly #parts: LengthMarkParts;
  #marked: number;
  #marking: Promise<void> = Promise.resolve();
  #cancelTimer: CancelTimer | undefined;

  /** `marked`: what `readLengthMark` gave. */
  constructor(parts: LengthMarkParts, marked: number) {
    this.#parts = parts;
    this.#marked = marked;
    this.#markLater();
  }

  /** Never rejects: an old mark is still true. It also stores the changes that a full disk has refused and nobody has written since. */
  mark(): Promise<void> {
    this.#marking = this.#marking
      .then(() => this.#write())
      .catch((cause: unknown) => this.#parts.logger.debug('the length of the state log was not noted', { cause }));
    return this.#marking;
  }

  /** Writes the last mark. */
  stop(): Promise<void> {
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
    return this.mark();
  }

  #markLater(): void {
    const { clock } = this.#parts;
    this.#cancelTimer = clock.setTimer(after(clock.now(), markEveryMs), () => {
      void this.mark().then(() => this.#cancelTimer && this.#markLater());
    });
  }

  async #write(): Promise<void> {
    const { files, log, state } = this.#parts;
    // First, because a mark that is too high is evidence until the store has noted its damage.
    await state.stored();
    const { end } = log;
    if (end === Math.max(1, this.#marked)) return;
    const draft = `${markFile}.new`;
    await files.remove(draft);
    const file = await files.open(draft, 'create');
    try {
      await file.write([textToBytes(`${end}\n`)], 0);
    } finally {
      await file.close();
    }
    await files.rename(draft, markFile);
    this.#marked = end;
  }
}
