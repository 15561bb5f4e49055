import type { Clock } from '../../base/clock.js';
import { shareOfHeap } from '../../base/heap-table.js';
import type { ResourceDocument } from '../../host/resource-kind.js';
import { type HeapPool, HeapShare } from './fields/rule-weight.js';

type Named = Pick<ResourceDocument, 'name' | 'tenant'>;

interface Share {
  readonly tenant: string | undefined;
  readonly bytes: number;
}

/** A rule that is being compiled. */
interface Draft extends Named {
  bytes: number;
}

const remedy = 'remove other rules, apply fewer at once, or raise --max-old-space-size';

/** A checked rule counts this long, because all rules of one `apply` are checked before the first one starts. */
const checkedMs = 60_000;

/** The heap that the compiled rules of one node take. It limits new rules only, so that stored ones always start. */
export class CompiledCapacity {
  readonly #clock: Pick<Clock, 'now'>;
  readonly #heapLimitBytes: number;
  readonly #running = new Map<string, Share>();
  /** The oldest first. */
  readonly #checked = new Map<string, Share & { readonly at: number }>();
  readonly #drafts = new Set<Draft>();
  /** The draft that took heap last, with its capacity. Drafts take turns in slices, so the sums are seldom needed again. */
  #last: { readonly draft: Draft; readonly capacityBytes: number } | undefined;

  /** A heap of unknown size limits nothing. */
  constructor(clock: Pick<Clock, 'now'>, heapLimitBytes = Infinity) {
    this.#clock = clock;
    this.#heapLimitBytes = heapLimitBytes;
  }

  /** Begins to count a rule while it is compiled. `close` MUST follow, and `onChecked` in the same turn if the rule is right. */
  open({ name, tenant }: Named): { readonly heap: HeapShare | undefined; readonly close: () => void } {
    const draft: Draft = { name, ...(tenant !== undefined && { tenant }), bytes: 0 };
    if (this.#heapLimitBytes === Infinity) return { heap: undefined, close: () => undefined };
    const findCapacity = (): number => {
      if (this.#last?.draft !== draft) this.#last = { draft, capacityBytes: this.findFree(draft) };
      return this.#last.capacityBytes;
    };
    const pool: HeapPool = {
      remedy,
      get freeBytes() {
        return findCapacity() - draft.bytes;
      },
      set freeBytes(bytes) {
        draft.bytes = findCapacity() - bytes;
      },
    };
    const heap = new HeapShare(pool);
    this.#drafts.add(draft);
    const close = (): void => {
      this.#drafts.delete(draft);
      this.#last = undefined;
    };
    return { heap, close };
  }

  /** What a new version of a rule may take. */
  findFree(rule: Named): number {
    const { name, tenant } = rule;
    for (const [known, { at }] of this.#checked) {
      if (this.#clock.now() - at < checkedMs) break;
      this.#checked.delete(known);
    }
    let [all, own] = [0, 0];
    const count = (share: Share, of: string | undefined): void => {
      if (of === name) return;
      all += share.bytes;
      if (share.tenant === tenant) own += share.bytes;
    };
    this.#checked.forEach((share, of) => count(share, of));
    for (const [of, share] of this.#running) {
      count({ tenant: share.tenant, bytes: Math.max(0, share.bytes - (this.#checked.get(of)?.bytes ?? 0)) }, of);
    }
    let versionBytes = 0;
    for (const draft of this.#drafts) {
      if (draft === rule) continue;
      count({ tenant: draft.tenant, bytes: draft.bytes }, undefined);
      if (draft.name === name) versionBytes += draft.bytes;
    }
    const ownFree =
      tenant === undefined
        ? shareOfHeap('oneCompiledRule', this.#heapLimitBytes)
        : shareOfHeap('compiledRulesOfTenant', this.#heapLimitBytes) - own;
    const free = Math.min(shareOfHeap('compiledRules', this.#heapLimitBytes) - all, ownFree);
    // So a full node still takes the rules that it runs already.
    return Math.max(free, (this.#running.get(name)?.bytes ?? 0) - versionBytes, 0);
  }

  onChecked({ name, tenant }: Named, bytes: number): void {
    this.#last = undefined;
    this.#checked.delete(name);
    this.#checked.set(name, { tenant, bytes, at: this.#clock.now() });
  }

  onRunning({ name, tenant }: Named, bytes: number): void {
    this.#last = undefined;
    this.#checked.delete(name);
    this.#running.set(name, { tenant, bytes });
  }

  onStopped({ name }: Named): void {
    this.#last = undefined;
    this.#running.delete(name);
  }
}
