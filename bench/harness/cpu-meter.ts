/** The processor time of other processes, to the nanosecond. A turn is too short for the ticks of `readProcess`. */
import { readdirSync, readFileSync } from 'node:fs';
import { readField } from '../../src/base/errors.ts';
import { pause } from './clock.ts';

const lookMs = 20;
/** Processes are quiet if they use less than this share of one core. */
const quietShare = 0.15;
const looksMax = 50;

/** Reads Linux's /proc, and counts nothing elsewhere. It counts by thread, because the time of an ended thread leaves the sum. */
export class CpuMeter {
  readonly #listPids: () => readonly number[];
  readonly #usedNs = new Map<string, number>();

  constructor(listPids: () => readonly number[]) {
    this.#listPids = listPids;
    this.takeUs();
  }

  /** The time since the last call. */
  takeUs(): number {
    let sumNs = 0;
    for (const pid of this.#listPids()) {
      for (const task of unlessGone(() => readdirSync(`/proc/${pid}/task`)) ?? []) {
        const text = unlessGone(() => readFileSync(`/proc/${pid}/task/${task}/schedstat`, 'utf8'));
        if (text === undefined) continue;
        const usedNs = Number(text.split(' ')[0]);
        sumNs += usedNs - (this.#usedNs.get(task) ?? 0);
        this.#usedNs.set(task, usedNs);
      }
    }
    return sumNs / 1000;
  }

  /** The same, after at most a second of waiting for the work that follows a turn, such as collecting garbage. */
  async takeWhenQuietUs(): Promise<number> {
    let sumUs = this.takeUs();
    for (let look = 0, lastUs = Infinity; lastUs > lookMs * 1000 * quietShare && look < looksMax; look += 1) {
      await pause(lookMs);
      lastUs = this.takeUs();
      sumUs += lastUs;
    }
    return sumUs;
  }
}

function unlessGone<Value>(read: () => Value): Value | undefined {
  try {
    return read();
  } catch (cause) {
    const code = readField(cause, 'code');
    if (code === 'ENOENT' || code === 'ESRCH') return undefined;
    throw cause;
  }
}
