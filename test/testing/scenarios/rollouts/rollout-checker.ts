import type { RolloutDevice, RolloutStatus } from '../../../../src/features/rollouts/api.ts';

/** The limits that the rollout must respect. */
export interface RolloutLimits {
  /** Maximum number of devices that may be updating concurrently. */
  readonly atOnce: number;
  /** Time after which a device with an unfinished order no longer counts towards `atOnce`. */
  readonly timeoutMs: number;
}

/** The actual outcome for a device. `had` means that it had the target version from the start. */
export type DeviceOutcome = 'updated' | 'had' | 'failed';

/**
 * Checks a simulated rollout, which is a firmware update of many devices in stages called waves. An order is the
 * message that tells one device to update. It is open until the device reports the new version or a failure, and at
 * most `atOnce` may be open. The checker sees only what the devices see, with no knowledge of the nodes that lead the
 * rollout. Violations are collected in `faults`.
 */
export class RolloutChecker {
  readonly faults: string[] = [];
  /** The largest number of devices that had an open order concurrently. */
  openMax = 0;
  repeatedOrderCount = 0;
  readonly #limits: RolloutLimits;
  readonly #orderIds = new Map<string, string>();
  /** The devices that have reported progress. An order may be repeated until then, but not afterwards. */
  readonly #withProgress = new Set<string>();
  readonly #openSinceMs = new Map<string, number>();

  constructor(limits: RolloutLimits) {
    this.#limits = limits;
  }

  /** The number of devices that received an order. */
  get ordered(): number {
    return this.#orderIds.size;
  }

  onOrder(device: string, id: string, nowMs: number): void {
    const { atOnce, timeoutMs } = this.#limits;
    const firstOrderId = this.#orderIds.get(device);
    if (this.#withProgress.has(device)) this.faults.push(`${device} got an order after its progress`);
    if (firstOrderId !== undefined) {
      this.repeatedOrderCount += 1;
      if (firstOrderId !== id) this.faults.push(`${device} got the order ${id} after ${firstOrderId}`);
      return;
    }
    for (const [other, sinceMs] of this.#openSinceMs) if (nowMs >= sinceMs + timeoutMs) this.#openSinceMs.delete(other);
    this.#orderIds.set(device, id);
    const { size } = this.#openSinceMs.set(device, nowMs);
    // Report only each new maximum, so that one violation is not repeated for every order.
    if (size > atOnce && size > this.openMax) {
      this.faults.push(`${size} devices had an order at once, with a limit of ${atOnce}`);
    }
    this.openMax = Math.max(this.openMax, size);
  }

  onProgress(device: string): void {
    this.#withProgress.add(device);
  }

  /** Records that a device has reported the new version, or a failure. */
  onEnd(device: string): void {
    this.#openSinceMs.delete(device);
  }

  /** Checks the final status of a rollout that must reach every device. */
  checkDone(
    { state }: Pick<RolloutStatus, 'state'>,
    reportedDevices: readonly RolloutDevice[],
    outcomes: ReadonlyMap<string, DeviceOutcome>,
  ): void {
    const states = new Map(reportedDevices.map((row) => [row.device, row.state]));
    if (state !== 'done') this.faults.push(`the rollout is ${state} and not done`);
    if (reportedDevices.length > states.size) this.faults.push('a device is listed twice');
    for (const [device, outcome] of outcomes) {
      const reported = states.get(device) ?? 'missing';
      if (outcome === 'had' && this.#orderIds.has(device)) {
        this.faults.push(`${device} got an order for a version that it had`);
      }
      if (outcome !== 'had' && !this.#orderIds.has(device)) this.faults.push(`${device} was forgotten`);
      else if (reported !== (outcome === 'failed' ? 'failed' : 'done')) {
        this.faults.push(`${device} is ${reported}, but its truth is ${outcome}`);
      }
    }
  }

  /** Checks that a rollout with too many failing devices halted in its first wave. */
  checkHalted({ state, wave }: Pick<RolloutStatus, 'state' | 'wave'>, firstWaveSize: number): void {
    if (state !== 'halted' || wave !== 1) {
      this.faults.push(`the rollout is ${state} in wave ${wave}, and not halted in the first`);
    }
    if (this.ordered > firstWaveSize) {
      this.faults.push(`${this.ordered} devices got an order, but the first wave has ${firstWaveSize}`);
    }
  }
}
