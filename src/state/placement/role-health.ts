import type { NodeHealth } from '../../host/node-health.ts';
import type { RoleInfo } from './api.ts';
import { claimsPath } from './claim-json.ts';
import { missingRegistryRemedy } from './cluster-setup.ts';
import type { RoleContext } from './machine/role-context.ts';
import { listAwaitable } from './machine/strict-ledger.ts';

/**
 * Raises and clears the warnings that `scalebus status` shows for one role of placement: keys that are unavailable,
 * data at risk, and discarded changes. `HostedRole` calls it.
 *
 * A *role* is one kind of keys, such as the objects of one type, and a *slot* is a group of them with one owner node. A
 * *strict* slot stops rather than continue without the replicas that the registry lists for it. An *outsider* is a
 * member that has a data directory but has not joined the role.
 */
export class RoleHealth {
  readonly #role: string;
  readonly #subject: string;
  readonly #health: Pick<NodeHealth, 'raise'>;
  #droppedRecordCount = 0;
  #hasUnavailableSlots = false;
  #aloneSince: number | undefined;
  #registryMissingSince: number | undefined;
  #clearStoppedWarning: (() => void) | undefined;
  #clearDiskWarning: (() => void) | undefined;
  #clearSingleDiskWarning: (() => void) | undefined;
  #clearDefinitionWarning: (() => void) | undefined;

  constructor(role: string, health: Pick<NodeHealth, 'raise'>) {
    this.#role = role;
    this.#subject = `keys of ${role}`;
    this.#health = health;
  }

  get hasUnavailableSlots(): boolean {
    return this.#hasUnavailableSlots;
  }

  /** Reports that a merge discarded one side of a record. */
  reportDroppedChanges(): void {
    this.#droppedRecordCount += 1;
    this.#health.raise({
      kind: 'lost',
      subject: this.#subject,
      message: `Separated nodes changed the same records, and the changes of one side were dropped. Records: ${this.#droppedRecordCount}.`,
      remedy:
        'Check these records. To prevent it, give objects a `merge` function, or give the cluster a registry and remove `strict: false`.',
    });
  }

  /** Notes that no present node has the records of a strict slot. The next `check` raises the warning. */
  noteUnavailableSlot(): void {
    this.#hasUnavailableSlots = true;
  }

  /**
   * Reports that a strict slot continues without replicas that are declared lost, and that may have had more changes.
   */
  reportLostReplicas(nodes: readonly string[]): void {
    this.#health.raise({
      kind: 'lost',
      subject: `last changes of ${this.#role}`,
      message: `Node ${nodes.join(' and ')} is declared lost. If the other replicas were restored, the changes since their backups are given up.`,
      remedy: 'Check these keys if you have restored a data directory. A restart of this node clears this notice.',
    });
  }

  /** The number of unavailable strict slots, and the nodes that they are waiting for. */
  findWaiting({ slots, directory, ledger, absent, outsidersAhead }: RoleContext): RoleInfo['waiting'] {
    if (!this.#hasUnavailableSlots || ledger === undefined) return { slots: 0, nodes: [] };
    const unowned = slots.filter(({ index, ownership }) => (ownership ?? directory.ownerOf(index)) === undefined);
    // If the registry (`ledger`) knows a slot, the slot waits for the replicas that its last takeover missed, or else
    // for all replicas that the registry lists. Otherwise any absent node may have its records, as may the outsiders
    // that have reported newer changes.
    const nodes = unowned.flatMap(({ index, awaitedReplicas }) =>
      ledger.knows(index) ? (awaitedReplicas ?? listAwaitable(ledger.claimOf(index))) : [...absent, ...outsidersAhead],
    );
    return { slots: unowned.length, nodes: [...new Set(nodes)].filter((node) => !ledger.isLost(node)).toSorted() };
  }

  /** Updates the warnings about unavailable slots, a missing registry and a missing second node. Called regularly. */
  check(context: RoleContext, missesRegistry: boolean): void {
    const { settings, now, outsidersAhead } = context;
    const { slots, nodes } = this.findWaiting(context);
    this.#hasUnavailableSlots = slots > 0;
    this.#registryMissingSince = missesRegistry ? (this.#registryMissingSince ?? now) : undefined;
    const isAlone = this.#measureAloneMs(context) > aloneMs;
    this.#setSingleDiskWarning(isAlone && settings.confirmAlone && settings.needsTwoHosts === true);
    // Forget the outsiders with newer changes once no slot is waiting, or once they have joined the role.
    for (const node of outsidersAhead) if (slots === 0 || context.peers.has(node)) outsidersAhead.delete(node);
    if (slots > 0) this.#raiseWaiting(context, { slots, nodes });
    else if (now - (this.#registryMissingSince ?? now) > aloneMs) this.#raiseMissingRegistry(context);
    else this.#setAloneWarning(isAlone, settings);
  }

  #measureAloneMs({ otherReplicaNodes, settings, now }: RoleContext): number {
    this.#aloneSince = otherReplicaNodes < (settings.disksMin ?? 1) ? (this.#aloneSince ?? now) : undefined;
    return now - (this.#aloneSince ?? now);
  }

  #setAloneWarning(isAlone: boolean, settings: RoleContext['settings']): void {
    if (isAlone && !settings.confirmAlone) {
      this.#raiseStopped(
        `Changes wait, because no ${settings.disksMin === 1 ? 'node with a data directory' : 'second node'} can keep a replica.`,
        'Start the nodes with data directories, or else another node that runs the same. Only keys that you have defined yourself can do without one, with `copies: 1`.',
      );
    } else {
      this.#clearStoppedWarning?.();
      this.#clearStoppedWarning = undefined;
    }
  }

  /** Reports that this node served keys while the role was strict on other nodes, which discard its changes. */
  reportOverruledChanges(): void {
    this.#health.raise({
      kind: 'lost',
      subject: this.#subject,
      message:
        'This node served keys while it was apart from nodes on which they are strict. What it changed in that time may be dropped.',
      remedy: 'Check these records, and give all nodes the same `strict` and `copies`.',
    });
  }

  /** Raises or clears the warning that this node's disk fails to store anything. */
  setDiskFailing(isFailing: boolean): void {
    if (isFailing) {
      this.#clearDiskWarning ??= this.#health.raise({
        kind: 'at-risk',
        subject: this.#subject,
        message:
          'The disk of this node stores nothing. Other nodes take its keys; if too few have free space, changes wait.',
        remedy:
          'Free space on the disk, and the node takes part again by itself. If the disk has failed, repair it and restart the node.',
      });
      return;
    }
    this.#clearDiskWarning?.();
    this.#clearDiskWarning = undefined;
  }

  /**
   * Warns about nodes that define the role differently (`RoleView.mismatched`), and about registry keys of the role
   * that this release cannot decode. Called regularly.
   */
  checkDefinitions(mismatched: readonly string[], [firstUnreadablePath]: readonly string[]): void {
    const raise = (message: string, remedy: string): void => {
      this.#clearDefinitionWarning = this.#health.raise({
        kind: 'stopped',
        subject: `definition of ${this.#role}`,
        message,
        remedy,
      });
    };
    if (mismatched.length > 0) {
      raise(
        `Node ${mismatched.join(' and ')} defines other \`slots\` than this node, so keys cannot move between them.`,
        'Give all nodes the same `slots`, and restart those that had another number.',
      );
    } else if (firstUnreadablePath !== undefined) {
      raise(
        `This node cannot read ${firstUnreadablePath} in the registry, so it cannot serve the keys of that slot.`,
        'Update this node if a later release has written it. Otherwise restore its value.',
      );
    } else this.#clearDefinitionWarning?.();
  }

  /** Clears the warnings when this node leaves the role. Warnings about lost data remain. */
  end(): void {
    this.#clearStoppedWarning?.();
    this.#clearDiskWarning?.();
    this.#clearSingleDiskWarning?.();
    this.#clearDefinitionWarning?.();
  }

  /** Warns while the role confirms changes with a single disk, because the cluster promises two. */
  #setSingleDiskWarning(hasOneDisk: boolean): void {
    if (hasOneDisk) {
      this.#clearSingleDiskWarning ??= this.#health.raise({
        kind: 'at-risk',
        subject: this.#subject,
        message: 'No second node keeps a replica, so what this node confirms is lost with its disk.',
        remedy: 'Start another node that defines the same.',
      });
      return;
    }
    this.#clearSingleDiskWarning?.();
    this.#clearSingleDiskWarning = undefined;
  }

  #raiseWaiting(context: RoleContext, { slots, nodes }: RoleInfo['waiting']): void {
    const newerOutsiders = nodes.filter((node) => context.outsidersAhead.has(node));
    const awaited = nodes.filter((node) => context.slots.some((slot) => slot.awaitedReplicas?.includes(node) === true));
    if (newerOutsiders.length > 0) {
      this.#raiseStopped(
        `The strict keys of ${slots} slots have stopped, because the registry does not know them, and node ${newerOutsiders.join(' and ')} may have newer records.`,
        this.#remedyToJoinRole(newerOutsiders),
      );
    } else if (awaited.length > 0) {
      // Only the keys of this map matter: the outsiders that are running. They are the same for every slot, so slot 0
      // will do.
      const running = context.outsiders?.newestChangesOf(0, context.now);
      const notRunning = awaited.filter((node) => !context.view.present.has(node) && running?.has(node) !== true);
      this.#raiseStopped(
        `The strict keys of ${slots} slots have stopped, because their replicas have restarted, and node ${awaited.join(' and ')} may have newer records.`,
        notRunning.length > 0 ? remedyToStartNodes(notRunning) : this.#remedyToJoinRole(awaited),
      );
    } else {
      this.#raiseStopped(
        `The strict keys of ${slots} slots have stopped, because no node that has their records is here.`,
        remedyToStartNodes(nodes),
      );
    }
  }

  /** A role that was serving before the registry became necessary keeps doing so, and is only at risk. */
  #raiseMissingRegistry({ ledger }: RoleContext): void {
    const isStrict = ledger !== undefined;
    this.#clearStoppedWarning = this.#health.raise({
      kind: isStrict ? 'stopped' : 'at-risk',
      subject: this.#subject,
      message: `The cluster has no registry, so ${isStrict ? 'calls wait' : 'a network partition can drop changes'}.`,
      remedy: missingRegistryRemedy,
    });
  }

  #remedyToJoinRole(nodes: readonly string[]): string {
    return (
      `Let ${nodes.join(' and ')} define these keys again. To discard what only these nodes have, run ` +
      `\`scalebus registry put ${claimsPath}/${encodeURIComponent(this.#role)}/lost ${nodes.join()}\`.`
    );
  }

  #raiseStopped(message: string, remedy: string): void {
    this.#clearStoppedWarning = this.#health.raise({ kind: 'stopped', subject: this.#subject, message, remedy });
  }
}

function remedyToStartNodes(nodes: readonly string[]): string {
  return (
    `Start ${nodes.join(', ')} with these names and their data directories. If you have renamed them, restart them with the old names. ` +
    'Only if the directories are lost for good, run `scalebus lose NAME` for each node. This discards the changes that only these nodes had.'
  );
}

/** How long the registry or a second node must be missing before that causes a warning. */
const aloneMs = 10_000;
