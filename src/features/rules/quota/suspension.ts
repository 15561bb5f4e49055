import type { CancelToken } from '../../../base/cancel.ts';
import { ClusterError } from '../../../base/errors.ts';
import { Listeners } from '../../../base/listeners.ts';

/** Whether a tenant is suspended. During a suspension its rules pause, and their outputs and steps wait. */
export class Suspension {
  readonly changes: Listeners<void> = new Listeners();
  #isOn = false;

  get isOn(): boolean {
    return this.#isOn;
  }

  set(isOn: boolean): void {
    if (isOn === this.#isOn) return;
    this.#isOn = isOn;
    this.changes.tell();
  }

  /**
   * Resolves when the suspension ends, so call it only during one. Rejects with `cancelled` if the rule stops first.
   */
  whenOver(cancel: CancelToken): Promise<void> {
    return new Promise((resolve, reject) => {
      const unlisten = this.changes.add(() => {
        unlisten();
        unlistenCancel();
        resolve();
      });
      const unlistenCancel = cancel.listen(() => {
        unlisten();
        reject(new ClusterError('cancelled', 'the rule has stopped while its tenant was suspended', { ran: false }));
      });
    });
  }
}
