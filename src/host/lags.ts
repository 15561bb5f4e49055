import type { CancelTimer, Clock } from '../core/clock.js';
import type { Unlisten } from '../core/listeners.js';
import { endsInTime } from '../core/time/waiting.js';
import { type Lag, mergeLags } from './lag.js';
import { perNode } from './host-of.js';
import { showLags } from './lag-metrics.js';
import type { Metrics } from '../io/metrics/api.js';

/** A lag as its source knows it at once. */
export interface FoundLag extends Omit<Lag, 'oldestMs'> {
  /** It is called only if something waits, and may read the disk. */
  readonly findOldestMs: () => number | Promise<number>;
}

const lagsMax = 100;
/** A disk that hangs must not hold up `status`. */
const readMs = 500;

/** What waits on one node for rules, bridges, histories and consumers. It is read only when somebody asks, so an event costs nothing. */
export class Lags {
  readonly #clock: Clock;
  readonly #metrics: Metrics;
  readonly #sources = new Set<() => readonly FoundLag[]>();
  #hide: CancelTimer | undefined;

  constructor({ clock, metrics }: { readonly clock: Clock; readonly metrics: Metrics }) {
    this.#clock = clock;
    this.#metrics = metrics;
  }

  add(find: () => readonly FoundLag[]): Unlisten {
    if (this.#sources.size === 0) this.#hide = showLags(this.#metrics, this.#clock, () => this.list());
    this.#sources.add(find);
    return () => {
      if (this.#sources.delete(find) && this.#sources.size === 0) this.#hide?.();
    };
  }

  /** Those for which most events wait. It never rejects. */
  async list(): Promise<readonly Lag[]> {
    const found = [...this.#sources].flatMap((find) => find()).filter(({ waiting }) => waiting > 0);
    if (found.length === 0) return [];
    const longest = found.toSorted((left, right) => right.waiting - left.waiting).slice(0, lagsMax);
    const ages = new Map<FoundLag, number>();
    const readings = longest.map(async (lag) => ages.set(lag, Math.max(0, Math.round(await lag.findOldestMs()))));
    // The stream reports a disk that fails.
    await endsInTime(this.#clock, readMs, Promise.allSettled(readings));
    return mergeLags(
      longest.map((lag) => ({ kind: lag.kind, name: lag.name, waiting: lag.waiting, oldestMs: ages.get(lag) ?? 0 })),
    );
  }
}

/** The lags of a node, for `scalebus status`, the metrics and the console. */
export const lagsOf = perNode('lags', (host) => new Lags(host.parts));
