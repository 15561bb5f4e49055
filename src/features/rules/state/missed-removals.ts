import type { CancelTimer, Clock } from '../../../base/clock.ts';
import { every } from '../../../base/time/every.ts';
import type { Logger } from '../../../base/logger.ts';
import type { KeyedRule } from './keyed-rule.ts';
import type { RemovedDevice, RemovedDevices } from './removed-devices.ts';
import type { FindRemovals } from './rule-host.ts';

export interface MissedRemovalsDeps {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly findRemovals: FindRemovals;
  /**
   * Returns two parts of the running version of the rule: `keyed` has its state, and `removed` maps its keys to
   * devices.
   */
  readonly current: () => { readonly keyed: KeyedRule | undefined; readonly removed: RemovedDevices };
}

/**
 * A device with an active alarm. `key` identifies the alarm within the rule, and `usedMs` is the time of its last event
 * before the directory was queried.
 */
interface Candidate extends RemovedDevice {
  readonly key: string;
  readonly usedMs: number;
}

const periodMs = 30_000;
/**
 * Maximum number of alarms checked per period. Each costs a directory read. A longer list continues in the next period.
 */
const alarmsMax = 500;
/**
 * Tolerance for events after a removal: some may have been in flight, and the clocks of two nodes differ. A later event
 * shows that the device name is still in use.
 */
const lateMs = 60_000;

/**
 * Clears the alarms of removed devices whose removal event was lost with a node, because they would otherwise stay
 * active forever. Each node periodically checks the device directory for removals, for the active alarms whose state it
 * owns. `followRemovals` starts one instance per rule.
 */
export class MissedRemovals {
  readonly stop: CancelTimer;
  readonly #deps: MissedRemovalsDeps;
  /** The next round continues after this key. An empty string starts from the beginning. */
  #afterKey = '';
  #isRunning = false;

  constructor(deps: MissedRemovalsDeps) {
    this.#deps = deps;
    this.stop = every(deps.clock, periodMs, () => void this.#run());
  }

  async #run(): Promise<void> {
    if (this.#isRunning) return;
    this.#isRunning = true;
    try {
      await this.#clear(this.#nextCandidates());
    } catch (error) {
      this.#deps.logger.info('a rule could not check for removed devices; a later round retries', { error });
    }
    this.#isRunning = false;
  }

  #nextCandidates(): readonly Candidate[] {
    const { keyed, removed } = this.#deps.current();
    const keys = keyed?.findAlarmKeys(this.#afterKey, alarmsMax) ?? [];
    this.#afterKey = keys.length < alarmsMax ? '' : (keys.at(-1) ?? '');
    return keys.flatMap((key) => {
      const keyUse = keyed?.findOwn(key);
      const device = keyUse && removed.findDevice(keyUse.state);
      return keyUse === undefined || device === undefined ? [] : [{ ...device, key, usedMs: keyUse.usedMs }];
    });
  }

  async #clear(devices: readonly Candidate[]): Promise<void> {
    if (devices.length === 0) return;
    const timesMs = await this.#deps.findRemovals(devices);
    const { keyed } = this.#deps.current();
    await Promise.all(
      devices.map(async ({ key, topic, usedMs }, at) => {
        const keyUse = keyed?.findOwn(key);
        // The device may have come back since the directory responded.
        if (keyUse?.usedMs !== usedMs) return;
        // Clear the alarm unless the key may have had an event well after the removal. `usedMsMax` is an upper bound on
        // the time of its last event. A device without a removal time stays.
        if (keyUse.usedMsMax <= (timesMs[at] ?? -Infinity) + lateMs) await keyed?.forget(key, topic);
      }),
    );
  }
}
