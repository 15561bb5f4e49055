import type { Clock } from '../../base/clock.ts';
import { shareOfHeap } from '../../base/heap-table.ts';
import type { ResourceDocument } from '../../host/resource-kind.ts';
import { type HeapPool, HeapShare } from './fields/rule-weight.ts';

type RuleIdentity = Pick<ResourceDocument, 'name' | 'tenant'>;

/** The heap that one rule uses, and the tenant to which it counts. */
interface HeapUsage {
  readonly tenant: string | undefined;
  readonly bytes: number;
}

/** A rule that is being compiled. */
interface Draft extends RuleIdentity {
  bytes: number;
}

const remedy = 'remove other rules, apply fewer at once, or raise --max-old-space-size';

/**
 * How long a validated rule reserves its heap before it runs. All rules of one `apply` are validated before the first
 * one starts.
 */
const reservationMs = 60_000;

/**
 * Accounts for the heap that the compiled rules of one node use, so that applying rules cannot exhaust it. A new rule
 * is first a draft, which reserves memory while it compiles and is rejected if it does not fit. It is then checked
 * (validated, but not yet started), and finally running. Only drafts are limited, so that stored rules always start.
 */
export class CompiledCapacity {
  readonly #clock: Pick<Clock, 'now'>;
  readonly #heapLimitBytes: number;
  readonly #running = new Map<string, HeapUsage>();
  /** Rules that have been validated but have not started, oldest first. */
  readonly #checked = new Map<string, HeapUsage & { readonly at: number }>();
  readonly #drafts = new Set<Draft>();
  /**
   * The result of `findFree` for the draft that allocated last. That call scans all rules, and the compiler asks at
   * every allocation. A draft compiles for a whole time slice before another one continues, so one cached value is
   * enough.
   */
  #cachedCapacity: { readonly draft: Draft; readonly capacityBytes: number } | undefined;

  /** Without a known heap limit, rules are not limited. */
  constructor(clock: Pick<Clock, 'now'>, heapLimitBytes = Infinity) {
    this.#clock = clock;
    this.#heapLimitBytes = heapLimitBytes;
  }

  /**
   * Starts accounting for a rule that is being compiled. The caller MUST call `close` and, if the rule is valid,
   * `onChecked` in the same event loop turn.
   */
  open({ name, tenant }: RuleIdentity): { readonly heap: HeapShare | undefined; readonly close: () => void } {
    const draft: Draft = { name, ...(tenant !== undefined && { tenant }), bytes: 0 };
    if (this.#heapLimitBytes === Infinity) return { heap: undefined, close: () => undefined };
    const findCapacity = (): number => {
      if (this.#cachedCapacity?.draft !== draft) this.#cachedCapacity = { draft, capacityBytes: this.findFree(draft) };
      return this.#cachedCapacity.capacityBytes;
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
      this.#cachedCapacity = undefined;
    };
    return { heap, close };
  }

  /** Returns the bytes that a new version of the rule may use. */
  findFree(rule: RuleIdentity): number {
    const { name, tenant } = rule;
    for (const [checkedName, { at }] of this.#checked) {
      if (this.#clock.now() - at < reservationMs) break;
      this.#checked.delete(checkedName);
    }
    let [totalBytes, tenantBytes] = [0, 0];
    const addUsage = (share: HeapUsage, ruleName: string | undefined): void => {
      // The new version replaces the rule of the same name, so that rule's heap counts as free.
      if (ruleName === name) return;
      totalBytes += share.bytes;
      if (share.tenant === tenant) tenantBytes += share.bytes;
    };
    this.#checked.forEach((share, ruleName) => addUsage(share, ruleName));
    // A rule that is both running and checked counts once, with the larger of its two sizes.
    for (const [ruleName, share] of this.#running) {
      addUsage(
        { tenant: share.tenant, bytes: Math.max(0, share.bytes - (this.#checked.get(ruleName)?.bytes ?? 0)) },
        ruleName,
      );
    }
    // Bytes that other drafts of the same rule have reserved.
    let otherDraftsBytes = 0;
    for (const draft of this.#drafts) {
      if (draft === rule) continue;
      addUsage({ tenant: draft.tenant, bytes: draft.bytes }, undefined);
      if (draft.name === name) otherDraftsBytes += draft.bytes;
    }
    // Besides the limit for the whole node, each rule of the cluster's operator has its own limit, and a tenant has one
    // for all its rules together.
    const ownFree =
      tenant === undefined
        ? shareOfHeap('oneCompiledRule', this.#heapLimitBytes)
        : shareOfHeap('compiledRulesOfTenant', this.#heapLimitBytes) - tenantBytes;
    const free = Math.min(shareOfHeap('compiledRules', this.#heapLimitBytes) - totalBytes, ownFree);
    // A full node still accepts a new version that is no larger than the running one.
    return Math.max(free, (this.#running.get(name)?.bytes ?? 0) - otherDraftsBytes, 0);
  }

  /** Reserves `bytes` for a validated rule, until it starts or `reservationMs` has passed. */
  onChecked({ name, tenant }: RuleIdentity, bytes: number): void {
    this.#cachedCapacity = undefined;
    this.#checked.delete(name);
    this.#checked.set(name, { tenant, bytes, at: this.#clock.now() });
  }

  onRunning({ name, tenant }: RuleIdentity, bytes: number): void {
    this.#cachedCapacity = undefined;
    this.#checked.delete(name);
    this.#running.set(name, { tenant, bytes });
  }

  onStopped({ name }: RuleIdentity): void {
    this.#cachedCapacity = undefined;
    this.#running.delete(name);
  }
}
