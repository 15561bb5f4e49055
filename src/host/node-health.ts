import { BoundedMap } from '../base/collections/bounded-map.ts';
import { errorText } from '../base/errors.ts';
import type { Unlisten } from '../base/listeners.ts';
import { perNode } from './host-of.ts';

/** A warning: something about stored data, or about the work on it, that an operator must know. */
export interface Concern {
  /** `stopped`: work does not continue. `lost`: data was discarded. `at-risk`: one more failure can lose data. */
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

/**
 * A single point of failure: something that one failure can lose, because of how it is set up. Unlike a warning, it is
 * reported before anything has gone wrong.
 */
export type WeakPoint = Omit<Concern, 'kind' | 'tenant'>;

/** The names of the health checks. `data` is the default for warnings that name no other check. */
export const healthChecks = [
  'backlog',
  'bridge',
  'broker',
  'certificate',
  'clock',
  'data',
  'degraded',
  'disk',
  'edge',
  'link',
  'memory',
  'receiver',
  'registry',
  'registry-size',
  'replicas',
  'resource',
  'rollout',
  'rule',
  'secrets',
  'token',
  'version',
  'voters',
] as const;

/** One of `healthChecks`. */
export type HealthCheck = (typeof healthChecks)[number];

/**
 * Something that will fail unless a person acts, such as a certificate that expires next week. It changes no exit code.
 */
export type Notice = Pick<Concern, 'subject' | 'message' | 'remedy'>;

/** A warning or a notice returned by a health check. */
export type HealthFinding = Concern | (Notice & { readonly kind: 'notice'; readonly tenant?: undefined });

/** A finding with the name of its check. */
export type CheckedFinding = HealthFinding & { readonly check: HealthCheck };

/** A raised warning with the name of the health check that it fails. */
type ActiveWarning = RaisedConcern & { readonly check: HealthCheck };

const warningsMax = 200;
const charactersMax = 500;

/**
 * Collects everything that is wrong on a node. `status`, the console, the log and the metric all read from here, so a
 * health check needs to know none of them.
 *
 * A feature either raises a warning when something happens and clears it later (`raise`), or registers a check that is
 * polled (`addCheck`). A check returns findings: warnings, or notices about something that has not failed yet.
 */
export class NodeHealth {
  readonly #clock: { wallMs(): number };
  /** Raised warnings by kind and subject. Each kind has its own limit, so that many risks cannot evict a loss. */
  readonly #raised: Readonly<Record<Concern['kind'], BoundedMap<string, ActiveWarning>>> = {
    stopped: new BoundedMap(warningsMax),
    lost: new BoundedMap(warningsMax),
    'at-risk': new BoundedMap(warningsMax),
  };

  readonly #checks = new Map<() => readonly HealthFinding[], HealthCheck>();
  /** When `listAllWarnings` first found each warning of its last result, by subject. */
  #foundAtMs = new Map<string, number>();
  #findWeakPoints: () => readonly WeakPoint[] = () => [];

  constructor(clock: { wallMs(): number }) {
    this.#clock = clock;
  }

  /**
   * Replaces an earlier warning of the same kind and subject. The returned function clears this one, but not one that
   * has replaced it.
   */
  raise(warning: Concern & { readonly check?: HealthCheck }): () => void {
    const { kind, subject, check = 'data' } = warning;
    const raisedOfKind = this.#raised[kind];
    const sinceMs = raisedOfKind.get(subject)?.sinceMs ?? this.#clock.wallMs();
    const raised = { ...warning, message: warning.message.slice(0, charactersMax), sinceMs, check };
    raisedOfKind.set(subject, raised);
    return () => {
      if (raisedOfKind.get(subject) === raised) raisedOfKind.delete(subject);
    };
  }

  /** Returns the raised warnings: the newest 200 of each kind, with `stopped` first. */
  listRaisedWarnings(): readonly RaisedConcern[] {
    return this.#listRaisedWithChecks().map((warning) => toRaised(warning, warning.sinceMs));
  }

  /**
   * Adds a function that derives warnings from the current state, for a condition that has no start and end events. It
   * runs every few seconds, so it MUST be cheap.
   */
  addCheck(find: () => readonly HealthFinding[], check: HealthCheck = 'data'): Unlisten {
    this.#checks.set(find, check);
    return () => void this.#checks.delete(find);
  }

  /**
   * Returns the warnings of `listRaisedWarnings`, plus the first 200 that the checks find now. Tenant warnings are
   * sorted last, so that they cannot displace the operator's.
   */
  listAllWarnings(): readonly RaisedConcern[] {
    const nowMs = this.#clock.wallMs();
    const found = this.#runChecks()
      // Omit notices, and the findings about resources (configuration documents) that failed to run, because `scalebus
      // status` reports both separately.
      .flatMap((finding) => (finding.kind === 'notice' || finding.check === 'resource' ? [] : finding))
      .toSorted((left, right) => Number(left.tenant !== undefined) - Number(right.tenant !== undefined))
      .slice(0, warningsMax)
      .map((warning) => toRaised(warning, this.#foundAtMs.get(warning.subject) ?? nowMs));
    this.#foundAtMs = new Map(found.map(({ subject, sinceMs }) => [subject, sinceMs]));
    const all = [...this.listRaisedWarnings(), ...found];
    // Sort by kind: `stopped`, `lost`, `at-risk`.
    return Object.keys(this.#raised).flatMap((kind) => all.filter((warning) => warning.kind === kind));
  }

  /** The first 200 notices of the checks. */
  notices(): readonly Notice[] {
    return this.#runChecks()
      .filter(({ kind }) => kind === 'notice')
      .slice(0, warningsMax)
      .map(({ subject, message, remedy }) => ({ subject, message, remedy }));
  }

  /** Everything on this node that fails `status --check`, and the notices. */
  findings(): readonly CheckedFinding[] {
    return [...this.#listRaisedWithChecks(), ...this.#runChecks()].filter(isForOperator);
  }

  /** Sets the function that finds this node's single points of failure. It runs only on request. */
  setWeakPointFinder(find: () => readonly WeakPoint[]): void {
    this.#findWeakPoints = find;
  }

  /** The first 200 single points of failure, followed by an entry that counts the rest. */
  weakPoints(): readonly WeakPoint[] {
    const all = this.#findWeakPoints();
    if (all.length <= warningsMax) return all;
    const message = `${all.length - warningsMax} are not listed`;
    return [...all.slice(0, warningsMax), { subject: 'more data', message, remedy: 'mend the others first' }];
  }

  #listRaisedWithChecks(): readonly ActiveWarning[] {
    return Object.values(this.#raised).flatMap((raisedOfKind) => Array.from(raisedOfKind, ([, warning]) => warning));
  }

  #runChecks(): readonly CheckedFinding[] {
    return [...this.#checks].flatMap(([find, check]) =>
      Array.from(runCheck(find, check), (finding) => ({ ...finding, check })),
    );
  }
}

/**
 * Runs a check and turns an exception into a finding, so that it does not hide the other checks. A check can throw
 * because it may call application code, such as the `trouble` callback of a custom resource.
 */
function runCheck(find: () => readonly HealthFinding[], check: HealthCheck): readonly HealthFinding[] {
  try {
    return find();
  } catch (error) {
    const remedy = 'Correct the code that has thrown this, or report it as a bug.';
    return [{ kind: 'stopped', subject: `health check ${check}`, message: errorText(error), remedy }];
  }
}

/** False for the `at-risk` findings of a tenant, because a tenant's load is its own responsibility. */
export function isForOperator({ kind, tenant }: HealthFinding): boolean {
  return kind !== 'at-risk' || tenant === undefined;
}

function toRaised({ kind, subject, message, remedy, tenant }: Concern, sinceMs: number): RaisedConcern {
  return { kind, subject, message, remedy, sinceMs, ...(tenant !== undefined && { tenant }) };
}

/** Merges the lists of several nodes and removes duplicates. */
export function mergeWeakPoints(lists: readonly (readonly WeakPoint[] | undefined)[]): readonly WeakPoint[] {
  const all = lists.flatMap((list) => list ?? []);
  return [...new Map(all.map((point) => [`${point.subject}\n${point.message}`, point])).values()];
}

/** Formats the first ten names in sorted order, followed by the number of the rest. */
export function listNames(names: readonly string[]): string {
  const shown = names.toSorted().slice(0, 10).join(', ');
  return names.length > 10 ? `${shown} and ${names.length - 10} more` : shown;
}

/** The warnings of a node, for `scalebus status` and the console. */
export const healthOf = perNode('concerns', (host) => new NodeHealth(host.parts.clock));
