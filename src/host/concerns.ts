import { BoundedMap } from '../core/collections/bounded-map.js';
import type { Unlisten } from '../core/listeners.js';
import { perNode } from './host-of.js';

/** A warning: something about stored data, or about the work on it, that an operator must know. */
export interface Concern {
  /** `stopped`: work does not go on. `lost`: data was given up. `at-risk`: one more failure can lose data. */
  readonly kind: 'stopped' | 'lost' | 'at-risk';
  /** What it is about, such as `consumer billing of stream orders`. */
  readonly subject: string;
  /** What happened. */
  readonly message: string;
  /** What the operator can do. */
  readonly remedy: string;
  /** The tenant that sees it in its own status too. */
  readonly tenant?: string;
}

/** A warning as a node lists it under `concerns`. */
export interface RaisedConcern extends Concern {
  /** When it was first raised or found, in milliseconds since 1970. */
  readonly sinceMs: number;
}

/** A single point of failure: something that one failure can lose, because of how it is set up. Unlike a warning, it needs no fault to appear. */
export type WeakPoint = Omit<Concern, 'kind' | 'tenant'>;

const concernsMax = 200;
const charactersMax = 500;

/** The open warnings of a node. A log line scrolls away, but these stay until their cause has ended or the node stops. */
export class Concerns {
  readonly #clock: { wallMs(): number };
  /** Each kind has its own limit, so that many risks do not push out one loss. */
  readonly #open: Readonly<Record<Concern['kind'], BoundedMap<string, RaisedConcern>>> = {
    stopped: new BoundedMap(concernsMax),
    lost: new BoundedMap(concernsMax),
    'at-risk': new BoundedMap(concernsMax),
  };

  readonly #checks = new Set<() => readonly Concern[]>();
  /** When `examine` first found each warning of its last result, by subject. */
  #foundAtMs = new Map<string, number>();
  #findWeakPoints: () => readonly WeakPoint[] = () => [];

  constructor(clock: { wallMs(): number }) {
    this.#clock = clock;
  }

  /** Replaces an earlier warning of the same kind and subject. The returned function clears this one, but not one that has replaced it. */
  raise(concern: Concern): () => void {
    const { kind, subject } = concern;
    const open = this.#open[kind];
    const sinceMs = open.get(subject)?.sinceMs ?? this.#clock.wallMs();
    const raised = toRaised({ ...concern, message: concern.message.slice(0, charactersMax) }, sinceMs);
    open.set(subject, raised);
    return () => {
      if (open.get(subject) === raised) open.delete(subject);
    };
  }

  /** The newest 200 of each kind; what has stopped comes first. */
  list(): readonly RaisedConcern[] {
    return Object.values(this.#open).flatMap((open) => Array.from(open, ([, concern]) => concern));
  }

  /** Adds a function that reads warnings from the present state, for a cause whose begin and end nobody announces. It runs only in `examine`. */
  addCheck(find: () => readonly Concern[]): Unlisten {
    this.#checks.add(find);
    return () => void this.#checks.delete(find);
  }

  /** The warnings of `list`, and the first 200 that the checks find now. Those of tenants come last, so that they push out none of the operator. */
  examine(): readonly RaisedConcern[] {
    const nowMs = this.#clock.wallMs();
    const found = [...this.#checks]
      .flatMap((find) => find())
      .toSorted((left, right) => Number(left.tenant !== undefined) - Number(right.tenant !== undefined))
      .slice(0, concernsMax)
      .map((concern) => toRaised(concern, this.#foundAtMs.get(concern.subject) ?? nowMs));
    this.#foundAtMs = new Map(found.map(({ subject, sinceMs }) => [subject, sinceMs]));
    const all = [...this.list(), ...found];
    return Object.keys(this.#open).flatMap((kind) => all.filter((concern) => concern.kind === kind));
  }

  /** Names the function that finds the single points of failure of this node. It runs only when somebody asks. */
  watch(find: () => readonly WeakPoint[]): void {
    this.#findWeakPoints = find;
  }

  /** The first 200 single points of failure, and then one that counts the others. */
  weakPoints(): readonly WeakPoint[] {
    const all = this.#findWeakPoints();
    if (all.length <= concernsMax) return all;
    const message = `${all.length - concernsMax} are not listed`;
    return [...all.slice(0, concernsMax), { subject: 'more data', message, remedy: 'mend the others first' }];
  }
}

function toRaised({ kind, subject, message, remedy, tenant }: Concern, sinceMs: number): RaisedConcern {
  return { kind, subject, message, remedy, sinceMs, ...(tenant !== undefined && { tenant }) };
}

/** Each single point of failure once, although several nodes name it. */
export function mergeWeakPoints(lists: readonly (readonly WeakPoint[] | undefined)[]): readonly WeakPoint[] {
  const all = lists.flatMap((list) => list ?? []);
  return [...new Map(all.map((one) => [`${one.subject}\n${one.message}`, one])).values()];
}

/** The first ten names in order, and the number of the others. */
export function listNames(names: readonly string[]): string {
  const shown = names.toSorted().slice(0, 10).join(', ');
  return names.length > 10 ? `${shown} and ${names.length - 10} more` : shown;
}

/** The warnings of a node, for `scalebus status` and the console. */
export const concernsOf = perNode('concerns', (host) => new Concerns(host.parts.clock));
