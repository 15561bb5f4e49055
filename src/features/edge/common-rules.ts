import type { TopicGroups } from './topic-groups.ts';

type Fingerprints = TopicGroups['fingerprints'];

/** Maximum length of `bothSidesHeader`, which must leave space for the other headers of its event. */
const headerLengthMax = 2048;
/** Number of the other side's rules that are compared. A message with more must not hold this node. */
const otherRulesMax = 10_000;

/**
 * Finds the rules that run on both sides of one live link, with the same definition. Each side sends the fingerprints
 * of its rules with its first event, and again with the first one after a change.
 */
export class CommonRules {
  /** The last update holds for the events from `fromMs` to `untilMs`, while the rules are `own`. */
  #sent: { readonly own: Fingerprints; readonly fromMs: number; readonly untilMs: number } | undefined;
  /** The fingerprints of the other side. */
  #others: ReadonlySet<unknown> = new Set();
  /** The names of the common rules, and the fingerprints of this side from which they were found. */
  #common: { readonly own: Fingerprints; readonly names: ReadonlySet<string> } | undefined;

  /**
   * Returns the fingerprints to send with an event of this time, unless the other side has them. An event from a backlog
   * can be older than a rule, which has then not seen it.
   */
  takeUpdate(own: Fingerprints, timeMs: number): readonly string[] | undefined {
    if (own === this.#sent?.own && timeMs >= this.#sent.fromMs && timeMs <= this.#sent.untilMs) return undefined;
    const sent = { own, fromMs: -Infinity, untilMs: Infinity };
    for (const { sinceMs } of own.values()) {
      if (sinceMs <= timeMs) sent.fromMs = Math.max(sent.fromMs, sinceMs);
      else sent.untilMs = Math.min(sent.untilMs, sinceMs - 1);
    }
    this.#sent = sent;
    return [...own].filter(([, { sinceMs }]) => sinceMs <= timeMs).map(([fingerprint]) => fingerprint);
  }

  receiveUpdate(fingerprints: unknown): void {
    if (!Array.isArray(fingerprints)) return;
    this.#others = new Set(fingerprints.slice(0, otherRulesMax));
    this.#common = undefined;
  }

  /** False if no rule can be common, which saves looking up the rules of an event. */
  get mayHaveAny(): boolean {
    return this.#others.size > 0;
  }

  /**
   * Returns the value of `bothSidesHeader` for an event from the other side, or `''` if no common rule gets it. The
   * value has all common rules, because the outputs of one can reach any other. If they are too many, the last ones
   * count as different.
   */
  toHeader({ rules, fingerprints }: TopicGroups): string {
    const others = this.#others;
    if (this.#common?.own !== fingerprints) {
      const names = [...fingerprints].filter(([fingerprint]) => others.has(fingerprint)).map(([, { name }]) => name);
      this.#common = { own: fingerprints, names: new Set(names) };
    }
    const { names } = this.#common;
    const first = rules.filter((name) => names.has(name));
    return first.length === 0 ? '' : joinNames([...new Set([...first, ...names])]);
  }
}

function joinNames(names: readonly string[]): string {
  const text = names.join(' ');
  return text.length <= headerLengthMax ? text : text.slice(0, text.lastIndexOf(' ', headerLengthMax));
}
