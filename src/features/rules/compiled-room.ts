import type { Clock } from '../../core/clock.js';
import type { ResourceDocument } from '../../host/resource-kind.js';

type Named = Pick<ResourceDocument, 'name' | 'tenant'>;

interface Share {
  readonly tenant: string | undefined;
  readonly bytes: number;
}

/** A checked rule counts this long, because all rules of one `apply` are checked before the first one starts. */
const checkedMs = 60_000;

/** The heap that the compiled rules of one node take. It limits new rules only, so that stored ones always start. */
export class CompiledRoom {
  readonly #clock: Pick<Clock, 'now'>;
  readonly #bytesMax: number;
  readonly #running = new Map<string, Share>();
  /** The oldest first. */
  readonly #checked = new Map<string, Share & { readonly at: number }>();

  /** A heap of unknown size limits nothing. */
  constructor(clock: Pick<Clock, 'now'>, heapLimitBytes = Infinity) {
    this.#clock = clock;
    this.#bytesMax = heapLimitBytes / 4;
  }

  /** What a new version of a rule may take. One rule gets half of the room, because its old version runs meanwhile. A tenant gets a quarter. */
  findFree({ name, tenant }: Named): number {
    for (const [known, { at }] of this.#checked) {
      if (this.#clock.now() - at < checkedMs) break;
      this.#checked.delete(known);
    }
    let [all, own] = [0, 0];
    const count = (share: Share, of: string): void => {
      if (of === name) return;
      all += share.bytes;
      if (share.tenant === tenant) own += share.bytes;
    };
    this.#checked.forEach((share, of) => count(share, of));
    for (const [of, share] of this.#running) {
      count({ tenant: share.tenant, bytes: Math.max(0, share.bytes - (this.#checked.get(of)?.bytes ?? 0)) }, of);
    }
    const free = Math.min(this.#bytesMax - all, tenant === undefined ? this.#bytesMax / 2 : this.#bytesMax / 4 - own);
    // So a full node still takes the rules that it runs already.
    return Math.max(free, this.#running.get(name)?.bytes ?? 0);
  }

  onChecked({ name, tenant }: Named, bytes: number): void {
    this.#checked.delete(name);
    this.#checked.set(name, { tenant, bytes, at: this.#clock.now() });
  }

  onRunning({ name, tenant }: Named, bytes: number): void {
    this.#checked.delete(name);
    this.#running.set(name, { tenant, bytes });
  }

  onStopped({ name }: Named): void {
    this.#running.delete(name);
  }
}
