import type { MonotonicMs } from '../../base/clock.js';
import type { Logger } from '../../base/logger.js';
import { type Backoff, retryDelayMs } from '../../base/time/backoff.js';
import { isComplete } from './machine/confirmations.js';
import { noHistory } from './machine/history.js';
import type { RoleContext } from './machine/role-context.js';
import type { RolePhase } from './placement-rows.js';
import type { RoleView } from './role-view.js';

/** Decides when a node that joined a role is given slots, and which nodes it must wait for after a restart. */
export class RolePhases {
  /** See `PlacedRole.missingNodes`. */
  missingNodes: readonly string[] = [];
  readonly #context: RoleContext;
  readonly #view: RoleView;
  readonly #logger: Logger;
  readonly #joinedAt: MonotonicMs;
  /** No node served the role when this one joined. */
  #isFirst: boolean;
  readonly #members: Set<string>;
  readonly #storedCount: number;
  /** Since when this node could own slots. */
  #servingSince: MonotonicMs | undefined;
  /** It shows itself as new only because its session has ended. */
  #wasSettled = false;
  /** When this node last stood by with a failing disk, and how long it stays away after that. */
  #failedAt = Number.NEGATIVE_INFINITY;
  #pauseMs = 0;
  #pauses = 0;

  /** `members` are the nodes that the data folder names. */
  constructor(context: RoleContext, view: RoleView, members: readonly string[], logger: Logger) {
    this.#context = context;
    this.#view = view;
    this.#logger = logger;
    this.#joinedAt = context.now;
    this.#members = new Set(members);
    this.#storedCount = members.length;
    this.#isFirst = !this.#areOthersSettled;
    context.isRestoring = members.length > 0;
  }

  /**
   * A new node gets slots when it has served for a while, so that a node which fails at once moves nothing. The first nodes need not wait.
   * A node that `isAvoided` counts as new, which nodes of all releases rank last. So it hands its slots over, and keeps replicas only if no other node can.
   */
  next(phase: RolePhase, isAvoided: boolean, now: MonotonicMs): RolePhase {
    const { ledger } = this.#context;
    if (this.#context.isRestoring) this.#checkRestored(now);
    this.#context.absent = ledger === undefined ? [] : this.#findAbsent();
    this.missingNodes = this.missingNodes.filter((node) => !this.#view.nodes.has(node));
    if (phase === 'leaving') return phase;
    if (phase === 'settled') this.#isFirst = false;
    if (isAvoided || (ledger !== undefined && ledger.session === undefined)) {
      this.#wasSettled = !isAvoided && (this.#wasSettled || phase === 'settled');
      this.#servingSince = undefined;
      return 'new';
    }
    return phase === 'settled' || !this.#context.mayOwn ? phase : this.#nextOfNew(now);
  }

  #nextOfNew(now: MonotonicMs): RolePhase {
    const { limits, sessionGap } = this.#context;
    // Otherwise it would hand the slots that it has kept to the first node that got a session.
    if (this.#wasSettled && sessionGap.keepsSlots(now)) return 'settled';
    this.#wasSettled = false;
    this.#servingSince ??= now;
    return !this.#isFirst && this.#areOthersSettled && now - this.#servingSince < limits.settledMs ? 'new' : 'settled';
  }

  /** The phase of a node whose disk fails or works again. It stands by only while enough other nodes can store the records. */
  nextByDisk(phase: RolePhase, isFailing: boolean, now: MonotonicMs): RolePhase {
    if (!isFailing && phase !== 'leaving') return phase;
    const able = [...this.#view.nodes.values()].filter((row) => row.phase !== 'leaving' && row.isFailing !== true);
    if (able.length < (this.#context.settings.confirmAlone ? 1 : 2)) return phase === 'leaving' ? 'new' : phase;
    if (!isFailing) return now - this.#failedAt < this.#pauseMs ? 'leaving' : 'new';
    if (phase !== 'leaving') {
      // A disk that is nearly full fails again when the slots return, and each round fails the changes that wait.
      const isAgain = now - this.#failedAt < 2 * backoff.backoffMaxMs;
      this.#pauseMs = isAgain ? retryDelayMs(backoff, this.#pauses) : 0;
      this.#pauses = isAgain ? this.#pauses + 1 : 0;
    }
    this.#failedAt = now;
    this.#servingSince = undefined;
    return 'leaving';
  }

  /** The nodes to wait for after a restart. A node that is gone stays among them until the others have replaced it. */
  members(phase: RolePhase): readonly string[] {
    const { nodes } = this.#view;
    for (const node of nodes.keys()) this.#members.add(node);
    if (this.#members.size > nodes.size && phase === 'settled' && this.#isWhole) {
      for (const node of this.#members) if (!nodes.has(node)) this.#members.delete(node);
    }
    if (this.#members.size === nodes.size) this.#context.missesMembers = false;
    return [...this.#members];
  }

  /** True if no node is away that may have records, unless it is declared lost. */
  get areAllHere(): boolean {
    const { ledger, isRestoring, view } = this.#context;
    if (isRestoring || !view.isReady) return false;
    return [...this.#members].every((node) => this.#view.nodes.has(node) || ledger?.isLost(node) === true);
  }

  /** True if each slot has an owner, and those of this node have their replicas. */
  get isReady(): boolean {
    const context = this.#context;
    return context.slots.every(({ index, ownership }) =>
      ownership === undefined ? context.directory.ownerOf(index) !== undefined : isComplete(context, ownership),
    );
  }

  /** Without any change here the role is new, and nodes that came and went have left nothing. */
  #findAbsent(): readonly string[] {
    const absent = [...this.#members].filter((node) => !this.#view.nodes.has(node));
    const { slots } = this.#context;
    return absent.length > 0 && slots.some(({ contents }) => !noHistory.covers(contents.history)) ? absent : [];
  }

  get #areOthersSettled(): boolean {
    return [...this.#view.nodes.values()].some(({ phase }) => phase === 'settled');
  }

  get #isWhole(): boolean {
    const { slots, missesMembers } = this.#context;
    // Nodes that did not come after a restart are not awaited a second time.
    return this.isReady && (missesMembers || !slots.some(({ ownership }) => ownership?.isPartial === true));
  }

  #checkRestored(now: MonotonicMs): void {
    const context = this.#context;
    const missing = [...this.#members].filter((node) => !this.#view.nodes.has(node));
    if (missing.length > 0 && !this.#areOthersSettled) {
      if (now - this.#joinedAt < context.limits.restoreMs) return;
      context.missesMembers = true;
      const text = 'nodes that had records before the restart are missing: start them, and their records are merged';
      this.#logger.warn(text, { role: this.#view.name, missing });
    }
    // A cluster that has kept running has owners. Others may be settled only because they have stopped waiting first.
    const isRestart = context.slots.every(({ index }) => context.directory.ownerOf(index) === undefined);
    // Nodes may come back with new names, so their number says whether all are there.
    if (isRestart && this.#view.nodes.size < this.#storedCount) this.missingNodes = missing;
    context.isRestoring = false;
  }
}

const backoff: Backoff = { backoffMs: 30_000, backoffMaxMs: 600_000 };
