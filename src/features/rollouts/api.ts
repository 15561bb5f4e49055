/**
 * The API of `node.rollouts`. A rollout updates the firmware of a product's devices in stages called waves. An order is
 * the message that instructs one device to update.
 */
import type { Given } from '../../config/field.ts';
import type { devicesOptions, retryOptions, watchOptions } from './method-options.ts';
import type { RolloutDeviceState, RolloutState } from './api/rollout-states.ts';

export type { RolloutDeviceState, RolloutState } from './api/rollout-states.ts';

/**
 * The firmware rollouts of the cluster. A document of the kind `rollout` starts one. An unknown name gives `not-found`.
 */
export interface Rollouts {
  /** All rollouts, sorted by name. */
  list(): Promise<readonly RolloutStatus[]>;
  status(name: string): Promise<RolloutStatus>;
  /** One page of a rollout's devices, sorted by name across all pages. */
  devices(name: string, query?: RolloutDeviceQuery): Promise<RolloutDevicePage>;
  /**
   * Pauses a rollout: no order is sent after this has resolved. Devices that already have one continue. Rejects with
   * `conflict` if the rollout has ended.
   */
  pause(name: string): Promise<RolloutStatus>;
  /**
   * Continues after a pause or a halt. A rollout that is done checks for new devices. Rejects with `conflict` if it was
   * cancelled.
   */
  resume(name: string): Promise<RolloutStatus>;
  /** Like `pause`, but permanent. */
  cancel(name: string): Promise<RolloutStatus>;
  /** Lets all failed devices, or one of them, wait for a new order. It does not end a pause or a halt. */
  retry(name: string, options?: Given<typeof retryOptions>): Promise<RolloutStatus>;
  /**
   * The status, and then each change, at most twice a second. It ends when the rollout is done, halted or cancelled.
   */
  watch(name: string, options?: Given<typeof watchOptions>): AsyncIterable<RolloutStatus>;
}

/** The progress of a rollout. */
export interface RolloutStatus {
  readonly name: string;
  readonly product: string;
  readonly file: string;
  readonly version: string;
  readonly state: RolloutState;
  /** Why the rollout has halted, or what it is waiting for. */
  readonly reason?: string;
  /** The current wave, counted from 1. */
  readonly wave: number;
  readonly waves: number;
  /** For each wave, how many orders it allows with the current devices, and how many were sent. */
  readonly byWave: readonly { readonly size: number; readonly ordered: number }[];
  readonly total: number;
  /** How many devices are in each state. */
  readonly devices: Readonly<Record<RolloutDeviceState, number>>;
  readonly startedMs: number;
  /** The node that leads the rollout. */
  readonly node: string;
}

/** A query for one page of the devices of a rollout. */
export interface RolloutDeviceQuery extends Given<typeof devicesOptions> {}

/** One device of a rollout. */
export interface RolloutDevice {
  /** `product/id`. */
  readonly device: string;
  readonly state: RolloutDeviceState;
  /** The progress that the device last reported for its current state. */
  readonly percent?: number;
  /** Why the device has failed, or was skipped. */
  readonly reason?: string;
  /** When the device got its order, in milliseconds since 1970. */
  readonly orderedMs?: number;
}

/** A page of devices. The last one has no `next`. */
export interface RolloutDevicePage {
  readonly devices: readonly RolloutDevice[];
  readonly next?: string;
}
