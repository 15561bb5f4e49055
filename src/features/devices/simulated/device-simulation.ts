import { waitMaxMs } from '../../../base/limits.ts';
import type { Given } from '../../../config/field.ts';
import { duration } from '../../../config/kinds.ts';
import { methodOptions, signal } from '../../../config/method-options.ts';

export const onlineOptions = methodOptions({
  /** The longest wait. @defaultValue one minute more than `rate` needs */
  timeoutMs: duration({ min: 0, max: waitMaxMs }),
  /** Ends the wait with `cancelled`. The devices continue. */
  signal: signal(),
});

/** What the devices of a simulation are doing, and have done since the start. */
export interface SimulationStats {
  readonly devices: number;
  readonly online: number;
  /** Logins that led to `online`. */
  readonly connects: number;
  /** Connections that failed or were lost. */
  readonly problems: number;
  readonly provisioned: number;
  readonly reports: number;
  readonly events: number;
  /** Commands that were carried out, without `write` and `firmware`. */
  readonly commands: number;
  readonly writes: number;
  /** Commands and writes that got an error as reply. */
  readonly refusals: number;
  /** Messages that the broker refused, or that were dropped because it was too slow. */
  readonly dropped: number;
  /** Devices that are downloading or installing now. `updatingMax` is the peak. */
  readonly updating: number;
  readonly updatingMax: number;
  readonly updated: number;
  readonly updatesFailed: number;
  readonly repeatedOrders: number;
  readonly downloadedBytes: number;
  /** The reason of the last problem, dropped message or failed update. */
  readonly lastProblem?: string;
}

/** One simulated device, as it is now. */
export interface SimulatedDevice {
  readonly isOnline: boolean;
  /** Whether the device is one of those selected by `failing`. */
  readonly isFailing: boolean;
  readonly values: Readonly<Record<string, unknown>>;
}

/** Running simulated devices. They keep the process alive until `stop`, or the end of an `await using` block. */
export interface DeviceSimulation extends AsyncDisposable {
  readonly ids: readonly string[];
  stats(): SimulationStats;
  find(id: string): SimulatedDevice | undefined;
  /**
   * Resolves when all devices are online. Rejects with `deadline-exceeded` and the last problem, or with the error that
   * has stopped the devices.
   */
  online(options?: Given<typeof onlineOptions>): Promise<void>;
  /**
   * Resolves after `stop`. Rejects if the devices stop by themselves: the process has no more files or ports, or your
   * code has thrown.
   */
  ended(): Promise<void>;
  /** Disconnects all devices. Idempotent. */
  stop(): Promise<void>;
}
