import type { Member, MemberEvent, MemberStatus } from '../../../../src/cluster/membership/api.ts';
import { MembershipTruth } from './membership-truth.ts';
import type { WatchedMembership } from './watched-membership.ts';

/** The name of an invariant. The checker counts how often it checks each one. */
export type MembershipRule =
  | 'illegal-pair'
  | 'incarnation-monotonic'
  | 'no-resurrection'
  | 'self-incarnation'
  | 'self-liveness'
  | 'metadata-per-incarnation'
  | 'boundedness'
  | 'convergence'
  | 'healthy-pair';

export const membershipRules: readonly MembershipRule[] = [
  'illegal-pair',
  'incarnation-monotonic',
  'no-resurrection',
  'self-incarnation',
  'self-liveness',
  'metadata-per-incarnation',
  'boundedness',
  'convergence',
  'healthy-pair',
];

/** An observer's view of one member, derived from the observer's events. */
interface MemberView {
  status: MemberStatus;
  epoch: number;
  incarnation: number;
}

interface Observer {
  readonly name: string;
  readonly watched: WatchedMembership;
  readonly beliefs: Map<string, MemberView>;
  selfEpoch: number;
  selfIncarnation: number;
}

/**
 * Checks the SWIM membership events and member lists of all nodes in a simulated cluster. An epoch identifies one start
 * of a node. An incarnation is a counter within an epoch, which only the node itself raises, for example to refute a
 * suspicion.
 *
 * For each node process (an observer), the checker builds a model of the member list from the events that the process
 * emits. Each event must be a legal status transition, must not go back in epoch or incarnation, and must agree with
 * what the member itself has stated (`MembershipTruth`). The scenario also calls `poll` periodically, which compares
 * the actual member list with the model and checks the size limits.
 *
 * `MembershipRun` checks the rules `convergence` and `healthy-pair` (two healthy nodes that can reach each other do not
 * stay apart), and reports through `reportViolation`. `checked` counts each check that could have failed.
 */
export class MembershipChecker {
  readonly violations: string[] = [];
  readonly checked: Record<MembershipRule, number>;
  readonly #truth = new MembershipTruth();
  readonly #observers = new Map<WatchedMembership, Observer>();
  /** `healthMax` is the worst Lifeguard health score that a node may have. */
  readonly #limits: { readonly healthMax: number };
  readonly #nowMs: () => number;

  constructor(limits: { readonly healthMax: number }, nowMs: () => number) {
    this.#limits = limits;
    this.#nowMs = nowMs;
    const checked: Record<string, number> = {};
    for (const rule of membershipRules) checked[rule] = 0;
    // The loop above has set a count for every rule.
    this.checked = checked;
  }

  /** Starts watching one process of a node. Call it before the process starts. */
  watch(name: string, watched: WatchedMembership): void {
    const { epoch, incarnation } = watched.self;
    const observer = { name, watched, beliefs: new Map(), selfEpoch: epoch, selfIncarnation: incarnation };
    this.#truth.began(watched);
    this.#observers.set(watched, observer);
    watched.listen((event) => this.#checkEvent(observer, event));
  }

  /**
   * Checks the member list of a running node. Call it from that node's event loop. `later` must run its argument in a
   * later turn of that loop. A change of the list is only emitted as an event in the next turn, so a mismatch between
   * the two counts only if it persists for two more turns.
   */
  poll(watched: WatchedMembership, later: (poll: () => void) => void): void {
    this.#truth.recordAll();
    const observer = this.#observers.get(watched);
    if (observer === undefined) return;
    this.#checkSelf(observer);
    if (this.#checkMemberList(observer, 'doubt')) return;
    later(() => {
      if (!this.#checkMemberList(observer, 'doubt')) later(() => this.#checkMemberList(observer, 'blame'));
    });
  }

  /** Records each node's current statement about itself. */
  recordStatements(): void {
    this.#truth.recordAll();
  }

  /** Records a violation of a rule. */
  reportViolation(rule: MembershipRule, message: string): void {
    if (this.violations.length < violationsMax) {
      this.violations.push(`${rule}: ${Math.round(this.#nowMs())} ms: ${message}`);
    }
  }

  #checkEvent(observer: Observer, event: MemberEvent): void {
    this.#truth.recordAll();
    const { kind, member } = event;
    const what = `${observer.name} is told ${kind} ${describeMember(member)}`;
    if (member.name === observer.name) {
      this.#count('self-liveness');
      if (kind !== 'updated') this.reportViolation('self-liveness', what);
      return;
    }
    this.#checkAgainstGroundTruth(what, member);
    const before = observer.beliefs.get(member.name);
    this.#checkTransition(what, before, event);
    if (before !== undefined) this.#checkOrder(what, before, event);
    const { epoch, incarnation } = member;
    observer.beliefs.set(member.name, { status: statusAfter(kind, before), epoch, incarnation });
  }

  #checkTransition(what: string, before: MemberView | undefined, { kind, member }: MemberEvent): void {
    // `illegal-pair` is the rule that an event must be a legal transition from the previous status.
    this.#count('illegal-pair');
    const from = before?.status ?? 'unknown';
    if (!allowedPriorStatuses[kind].includes(from)) this.reportViolation('illegal-pair', `${what} while it is ${from}`);
    else if (kind !== 'joined' && before?.epoch !== member.epoch) {
      this.reportViolation('illegal-pair', `${what} while it knows epoch ${before?.epoch}`);
    }
  }

  #checkOrder(what: string, before: MemberView, { kind, member }: MemberEvent): void {
    this.#count('incarnation-monotonic');
    const isSameEpoch = before.epoch === member.epoch;
    if (member.epoch < before.epoch || (isSameEpoch && member.incarnation < before.incarnation)) {
      this.reportViolation('incarnation-monotonic', `${what} after ${before.epoch}/${before.incarnation}`);
    }
    if (kind !== 'joined' || !isSameEpoch) return;
    this.#count('no-resurrection');
    if (before.status === 'left') this.reportViolation('no-resurrection', `${what} after it left`);
    else if (member.incarnation <= before.incarnation) {
      this.reportViolation('no-resurrection', `${what} after it was held for failed at ${before.incarnation}`);
    }
  }

  #checkAgainstGroundTruth(what: string, member: Member): void {
    this.#count('self-incarnation');
    const impossibility = this.#truth.findError(member);
    if (impossibility !== undefined) this.reportViolation('self-incarnation', `${what}, which ${impossibility}`);
  }

  #checkSelf(observer: Observer): void {
    const { self, isUp } = observer.watched;
    this.#count('self-incarnation');
    const isSameEpoch = self.epoch === observer.selfEpoch;
    if (self.epoch < observer.selfEpoch || (isSameEpoch && self.incarnation < observer.selfIncarnation)) {
      this.reportViolation(
        'self-incarnation',
        `${observer.name} went back from ${observer.selfIncarnation} to ${describeMember(self)}`,
      );
    }
    observer.selfEpoch = self.epoch;
    observer.selfIncarnation = self.incarnation;
    if (!isUp) return;
    this.#count('self-liveness');
    if (self.status !== 'alive') {
      this.reportViolation('self-liveness', `${observer.name} holds itself for ${self.status}`);
    }
  }

  /**
   * Compares the member list with the events so far. On a mismatch, the mode `doubt` returns false, so that the caller
   * can check again later, and the mode `blame` records a violation.
   */
  #checkMemberList(observer: Observer, onMismatch: 'doubt' | 'blame'): boolean {
    const { name, watched, beliefs } = observer;
    const members = watched.members();
    this.#count('boundedness');
    const nameCount = this.#truth.nameCount;
    const { goneCount, updateCount, healthScore } = watched;
    if (members.length + goneCount > nameCount || updateCount > nameCount || healthScore > this.#limits.healthMax) {
      const sizes = `${members.length} live, ${goneCount} gone, ${updateCount} updates, health ${healthScore}`;
      this.reportViolation('boundedness', `${name} has ${sizes} where ${nameCount} names ever were`);
    }
    for (const member of members) {
      if (member.name === name) continue;
      const what = `${name} lists ${describeMember(member)}`;
      this.#checkAgainstGroundTruth(what, member);
      const belief = beliefs.get(member.name);
      if (belief === undefined || belief.epoch !== member.epoch || belief.status !== member.status) {
        if (onMismatch === 'doubt') return false;
        this.reportViolation('illegal-pair', `${what}, but was told ${belief?.status ?? 'nothing'}`);
      } else if (member.incarnation < belief.incarnation) {
        this.reportViolation('incarnation-monotonic', `${what}, after ${belief.incarnation}`);
      } else {
        belief.incarnation = member.incarnation;
      }
      this.#checkMetadata(what, member);
    }
    return true;
  }

  /**
   * Checks the metadata of alive members only. A suspicion may raise the incarnation before the member's own statement
   * with the new metadata arrives.
   */
  #checkMetadata(what: string, member: Member): void {
    if (member.status !== 'alive' || member.metadata === undefined || member.metadata.length === 0) return;
    this.#count('metadata-per-incarnation');
    if (!this.#truth.isMetadataTrue(member)) this.reportViolation('metadata-per-incarnation', what);
  }

  #count(rule: MembershipRule): void {
    this.checked[rule] += 1;
  }
}

/** Limit on recorded violations, because a failing run tends to violate the same rule repeatedly. */
const violationsMax = 50;

/** For each kind of event, the statuses that the member may have had before it. */
const allowedPriorStatuses: Readonly<Record<MemberEvent['kind'], readonly (MemberStatus | 'unknown')[]>> = {
  joined: ['unknown', 'failed', 'left'],
  updated: ['alive', 'suspect'],
  suspect: ['alive'],
  alive: ['suspect'],
  left: ['alive', 'suspect'],
  failed: ['alive', 'suspect'],
};

function statusAfter(kind: MemberEvent['kind'], before: MemberView | undefined): MemberStatus {
  if (kind === 'joined') return 'alive';
  if (kind === 'updated') return before?.status ?? 'alive';
  return kind;
}

function describeMember({ name, epoch, incarnation }: Member): string {
  return `${name}@${epoch}/${incarnation}`;
}
