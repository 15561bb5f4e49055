import { BoundedMap } from '../../../base/collections/bounded-map.js';

/** What is known about a message that has failed alone, without a clear reason. */
export interface Suspicion {
  failures: number;
  /** Those since another message has passed. */
  strikes: number;
  /** The `passes` of its forward at its first failure, or at the last sign that the server was the cause. */
  passes: number;
  recoveries: number;
}

/** A message, as far as its trial needs it. */
export interface Accused {
  readonly sequence: number;
  readonly key: string;
  /** Its forward. Only messages of the same forward speak for the server: a table can fail while another one works. */
  readonly route?: number;
  suspicion?: Suspicion;
  /** The `passes` of its forward at its last failure that needs a witness. */
  passesSeen?: number;
}

/** `likely`: others pass, and the message gets a few more attempts. `open`: nothing has passed since it failed. */
export type Verdict = 'message' | 'likely' | 'open' | 'server';

interface RouteRecord {
  passes: number;
  passedMs: number;
  /** The message that has passed last. */
  passedSequence: number;
  /** How often a suspect has passed after all. */
  recoveries: number;
  /** Failures that may be those of the server, since the last pass or verdict `server`. Then those among them of new suspects. */
  failures: number;
  newFailures: number;
  /** The words of the server, until a message passes. */
  trouble: string | undefined;
  /** By key: how many of its messages in a row were at fault. */
  readonly faults: BoundedMap<string, number>;
}

const strikesMax = 4;
const failuresMax = 64;
const newFailuresMax = 8;
/**
 * A key with so many bad messages in a row would fill the window if each got a whole trial, and then stop all keys. So its next ones get a
 * single attempt, for `freshMs` after a pass. That attempt proves nothing about the server, which is why one bad message is not enough.
 */
const habitFaults = 3;
const freshMs = 5000;

/** Decides between the message and the server: a message is at fault only if others pass while it fails. */
export class Blame {
  readonly #routes = new Map<number | undefined, RouteRecord>();

  /** What the server has said, while a forward gets nothing through. */
  get trouble(): string | undefined {
    return [...this.#routes.values()].find(({ trouble }) => trouble !== undefined)?.trouble;
  }

  /** Returns true if this ends a time of failures, so that the suspects should be tried now. */
  passed(nowMs: number, item: Accused): boolean {
    const route = this.#routes.size === 0 ? undefined : this.#routes.get(item.route);
    if (route === undefined) return false;
    const wasFailing = route.trouble !== undefined;
    route.passes += 1;
    route.passedMs = nowMs;
    route.passedSequence = item.sequence;
    if (item.suspicion !== undefined) route.recoveries += 1;
    route.failures = 0;
    route.newFailures = 0;
    route.trouble = undefined;
    route.faults.delete(item.key);
    return wasFailing;
  }

  /** The message has failed alone. With `hasOthers`, further messages are ready to be tried. */
  failed(nowMs: number, item: Accused, reason: string, hasOthers: boolean): Verdict {
    const route = this.#recordOf(item);
    const { passes, recoveries } = route;
    const suspicion = (item.suspicion ??= { failures: 0, strikes: 0, passes, recoveries });
    suspicion.failures += 1;
    // The server fails now and then, so what has passed until now proves nothing.
    if (suspicion.recoveries !== recoveries) Object.assign(suspicion, { strikes: 0, passes, recoveries });
    const isServerWell = route.trouble === undefined;
    const faults = route.faults.get(item.key) ?? 0;
    const hasJustPassed = nowMs - route.passedMs < freshMs;
    if (isServerWell && faults >= habitFaults && hasJustPassed) return 'message';
    if (isServerWell && suspicion.passes < passes) {
      suspicion.strikes += 1;
      if (suspicion.strikes < strikesMax) return 'likely';
      route.faults.set(item.key, faults + 1);
      return 'message';
    }
    route.trouble = reason;
    // The server has just taken a newer message, so a run of older ones that fail is no reason to leave it.
    if (hasJustPassed && item.sequence < route.passedSequence) return 'open';
    return countAgainstServer(route, suspicion, hasOthers);
  }

  /** The message has failed in a way that needs a witness. Returns true if another one has passed since it last failed so. */
  findWitness(item: Accused, reason: string): boolean {
    const route = this.#recordOf(item);
    const hasWitness = (item.passesSeen ?? Infinity) < route.passes;
    item.passesSeen = route.passes;
    if (!hasWitness) route.trouble = reason;
    return hasWitness;
  }

  /** A person has given up the message. */
  forget(item: Accused): void {
    this.#recordOf(item).trouble = undefined;
  }

  #recordOf({ route }: Accused): RouteRecord {
    const record = this.#routes.get(route) ?? {
      passes: 0,
      passedMs: -Infinity,
      passedSequence: 0,
      recoveries: 0,
      failures: 0,
      newFailures: 0,
      trouble: undefined,
      faults: new BoundedMap<string, number>(10_000),
    };
    this.#routes.set(route, record);
    return record;
  }
}

function countAgainstServer(route: RouteRecord, suspicion: Suspicion, hasOthers: boolean): Verdict {
  route.failures += 1;
  if (suspicion.failures === 1) route.newFailures += 1;
  const isLast = !hasOthers && suspicion.failures > 1;
  if (!isLast && route.newFailures < newFailuresMax && route.failures < failuresMax) return 'open';
  route.failures = 0;
  route.newFailures = 0;
  return 'server';
}
