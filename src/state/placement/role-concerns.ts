import type { Concerns } from '../../host/concerns.js';
import type { RoleContext } from './machine/role-context.js';

/** Tells the operator when keys of a role have stopped or changes were given up. */
export class RoleConcerns {
  readonly #subject: string;
  readonly #concerns: Pick<Concerns, 'raise'>;
  #dropped = 0;
  #areStopped = false;
  #clearStopped: (() => void) | undefined;
  #clearDisk: (() => void) | undefined;

  constructor(role: string, concerns: Pick<Concerns, 'raise'>) {
    this.#subject = `keys of ${role}`;
    this.#concerns = concerns;
  }

  /** A merge kept one side of a record, and gave up another. */
  dropped(): void {
    this.#dropped += 1;
    this.#concerns.raise({
      kind: 'lost',
      subject: this.#subject,
      message: `Separated nodes changed the same records, and the changes of one side were dropped. Records: ${this.#dropped}.`,
      remedy: 'Check these records. To prevent it, give objects a `merge` function, or make the keys strict.',
    });
  }

  /** No node that is here has the records of a strict slot. */
  stopped(): void {
    this.#areStopped = true;
  }

  /** Called regularly in a strict role. `lostPath` is the key in which an operator gives nodes up. */
  checkStopped({ slots, directory, ledger, absent }: RoleContext, lostPath: string): void {
    if (!this.#areStopped) return;
    const unowned = slots.filter(({ index, ownership }) => (ownership ?? directory.ownerOf(index)) === undefined);
    if (unowned.length === 0) {
      this.#areStopped = false;
      this.#clearStopped?.();
      return;
    }
    const nodes = [...new Set(unowned.flatMap(({ index }) => ledger?.entryOf(index)?.holders ?? absent))].toSorted();
    this.#clearStopped = this.#concerns.raise({
      kind: 'stopped',
      subject: this.#subject,
      message: `The strict keys of ${unowned.length} slots have stopped, because no node that has their records is here.`,
      remedy:
        `Start ${nodes.join(', ')} with their data folders. If those are lost for good, run \`scalebus registry put ${lostPath} ${nodes.join()}\`, ` +
        'and delete that key when the keys work again. This gives up the changes that only these nodes had.',
    });
  }

  /** Says whether the disk of this node stores nothing. */
  setDiskFailing(isFailing: boolean): void {
    if (isFailing) {
      this.#clearDisk ??= this.#concerns.raise({
        kind: 'at-risk',
        subject: this.#subject,
        message: 'The disk of this node stores nothing. Other nodes take its keys; if too few have room, changes wait.',
        remedy:
          'Free space on the disk, and the node takes part again by itself. If the disk has failed, repair it and restart the node.',
      });
      return;
    }
    this.#clearDisk?.();
    this.#clearDisk = undefined;
  }

  /** The role is left. A loss stays on the list. */
  end(): void {
    this.#clearStopped?.();
    this.#clearDisk?.();
  }
}
