import type { RolloutDeviceState, RolloutState } from './api/rollout-states.js';

export type { RolloutDeviceState, RolloutState } from './api/rollout-states.js';

/** The firmware rollouts of the cluster. A document of the kind `rollout` starts one. An unknown name gives `not-found`. */
export interface Rollouts {
  /** All rollouts, sorted by name. */
  list(): Promise<readonly RolloutStatus[]>;
  status(name: string): Promise<RolloutStatus>;
  /** One page of its devices, sorted by name across all pages. */
  devices(name: string, query?: RolloutDeviceQuery): Promise<RolloutDevicePage>;
  /** No order leaves after this has resolved. Devices that have one continue. Rejects with `conflict` if it has ended. */
  pause(name: string): Promise<RolloutStatus>;
  /** Goes on after a pause or a halt. A rollout that is done looks for new devices. Rejects with `conflict` if it was cancelled. */
  resume(name: string): Promise<RolloutStatus>;
  /** Like `pause`, but for good. */
  cancel(name: string): Promise<RolloutStatus>;
  /** Lets all failed devices, or one of them, wait for a new order. It does not end a pause or a halt. */
  retry(
    name: string,
    options?: {
      /** Only this device. @defaultValue all failed devices */
      readonly device?: string;
    },
  ): Promise<RolloutStatus>;
  /** The status, and then each change, at most twice a second. It ends when the rollout is done, halted or cancelled. */
  watch(
    name: string,
    options?: {
      /** Ends the watch. */
      readonly signal?: AbortSignal;
    },
  ): AsyncIterable<RolloutStatus>;
}

/** How far a rollout is. */
export interface RolloutStatus {
  readonly name: string;
  readonly product: string;
  readonly file: string;
  readonly version: string;
  readonly state: RolloutState;
  /** Why it has halted, or what it waits for. */
  readonly reason?: string;
  /** The present wave, from 1. */
  readonly wave: number;
  readonly waves: number;
  /** For each wave: the orders that it has capacity for with the present devices, and those that have left. A leader of an earlier release does not give it. */
  readonly byWave?: readonly { readonly size: number; readonly ordered: number }[];
  readonly total: number;
  /** How many devices are in each state. */
  readonly devices: Readonly<Record<RolloutDeviceState, number>>;
  readonly startedMs: number;
  /** The node that leads it. */
  readonly node: string;
}

/** Asks for one page of the devices of a rollout. */
export interface RolloutDeviceQuery {
  readonly state?: RolloutDeviceState;
  /** From 1 to 500. @defaultValue 100 */
  readonly limit?: number;
  /** `next` of the page before. */
  readonly after?: string;
}

/** One device of a rollout. */
export interface RolloutDevice {
  /** `product/id`. */
  readonly device: string;
  readonly state: RolloutDeviceState;
  /** What it has reported last about its present state. */
  readonly percent?: number;
  /** Why it has failed, or was skipped. */
  readonly reason?: string;
  /** When it got its order, in milliseconds since 1970. */
  readonly orderedMs?: number;
}

/** A page of devices. The last one has no `next`. */
export interface RolloutDevicePage {
  readonly devices: readonly RolloutDevice[];
  readonly next?: string;
}
